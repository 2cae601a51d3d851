"""Tells systemd how this process is doing (`Type=notify`, as in etcd's unit).

Source: sd_notify(3).
"""

import logging
import os
import socket

logger = logging.getLogger(__name__)


def tell_service_manager(state: str) -> None:
    """Send a line such as `READY=1` to the service manager, if there is one."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    if address.startswith("@"):
        address = "\0" + address[1:]  # not a file, but a name that the kernel keeps
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.settimeout(0)
            manager.sendto(state.encode(), address)
    except OSError as problem:
        logger.warning("cannot tell the service manager", extra={"error": str(problem)})

"""Reports this process's state to systemd (`Type=notify`, as in etcd's unit); see sd_notify(3)."""

import logging
import os
import socket

logger = logging.getLogger(__name__)


def notify_systemd(state: str) -> None:
    """Send a state such as `READY=1` to systemd, if it supervises this process."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    if address.startswith("@"):
        address = "\0" + address[1:]  # the abstract socket namespace
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.settimeout(0)
            manager.sendto(state.encode(), address)
    except OSError as problem:
        logger.warning("failed to notify systemd", extra={"error": str(problem)})

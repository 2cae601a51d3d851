"""`kvstorectl`: a client for kvstore and etcd with etcdctl's commands, output and exit codes."""

import contextlib
import gc
import os
import signal
import sys

from kvstore.cli import lazy_imports

RARELY_USED = (
    "google.protobuf.internal.python_message",  # the fallback for protobuf's C extension
    "google.protobuf.descriptor_database",
    "google.protobuf.text_encoding",
    *("calendar", "copy"),  # imported by protobuf
    *("linecache", "tokenize"),  # by click, through inspect
    "traceback",  # by hpack, through logging
    *("ipaddress", "ntpath"),  # by pathlib
    *("base64", "selectors"),  # by ssl
    # A dataclass takes half a millisecond to define, and most commands use only protobuf messages.
    *("kvstore.client.operations", "kvstore.client.values"),
)
"""Modules that commands import, but mostly do not use. They run on their first use."""

_GC_THRESHOLD = 50_000
"""The GC's first-generation threshold.

Imports allocate many objects but no garbage, so the default slows down startup.
"""


def main() -> None:
    """Run the command line and exit with etcdctl's code."""
    gc.set_threshold(_GC_THRESHOLD)
    lazy_imports.defer(RARELY_USED)
    from kvstore.base.platforms import use_utf8_streams
    from kvstore.ctl.commands import run

    use_utf8_streams()
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        # grpc can hang if an exception interrupts its shutdown, so let SIGINT terminate the process
        # immediately, as it does etcdctl.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    code = run(sys.argv[1:])
    with contextlib.suppress(BrokenPipeError):
        sys.stdout.flush()
        sys.stderr.flush()
    # Skip the interpreter's finalization, which is slow and has nothing left to do.
    os._exit(code)


if __name__ == "__main__":
    main()

"""Keeps the libraries that do their I/O in C, where no audit hook sees it, off the real network.

They are imported here, because a run that imported one would get it without its replacements.
"""

import importlib
import importlib.util
from typing import Any

from kvstore.simulation.fakes import grpc_asyncio, grpc_blocking
from kvstore.simulation.fakes.patches import Patch, either, refusing

_SERVER = "a gRPC server. Call its servicer directly, or serve with sockets or asyncio"
_OPENED_BEFORE = "a gRPC channel that was opened before the run. Create its client inside the test"
_UVLOOP = "uvloop does its I/O in C. Use asyncio.run(), or make the job an async function"


def _refused(owner: Any, method: str, what: str) -> Patch:
    return owner, method, refusing(getattr(owner, method), what)


def _channel_patches(name: str, stand_in: type) -> list[Patch]:
    module = importlib.import_module(name)
    invokers = [each for key, each in vars(module).items() if key.endswith("MultiCallable")]
    return [
        (module, "Channel", either(module.Channel, stand_in)),
        *(
            _refused(invoker, method, _OPENED_BEFORE)
            for invoker in invokers
            for method in ("__call__", "with_call", "future")
            if method in vars(invoker)
        ),
    ]


PATCHES = [
    *_channel_patches("grpc._channel", grpc_blocking.Channel),
    *_channel_patches("grpc.aio._channel", grpc_asyncio.Channel),
    _refused(importlib.import_module("grpc._server"), "create_server", _SERVER),
    _refused(importlib.import_module("grpc.aio._server").Server, "__init__", _SERVER),
]
if importlib.util.find_spec("uvloop") is not None:
    PATCHES.append(_refused(importlib.import_module("uvloop").Loop, "__init__", _UVLOOP))

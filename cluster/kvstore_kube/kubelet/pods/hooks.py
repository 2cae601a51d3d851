"""Runs container lifecycle hooks: postStart and preStop."""

import asyncio
import logging

import aiohttp

from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at
from kvstore_kube.kubelet.pods.probes import Exec, NetworkProber, http_status
from kvstore_kube.kubelet.runtime.interface import CannotStart

logger = logging.getLogger(__name__)

_OUTPUT_MAX = 1000
_HOUR_S = 3600.0


async def run_hook(hook: JsonObject, prober: NetworkProber, execute: Exec) -> str | None:
    """Run a hook without a timeout. Return its error message, or None on success.

    An HTTP hook succeeds on any response, whatever its status.
    """
    try:
        return await _run(hook, prober, execute)
    except (CannotStart, OSError, aiohttp.ClientError) as error:
        return str(error) or type(error).__name__
    except Exception as error:  # a failing hook must not crash the worker
        logger.exception("unexpected error in a lifecycle hook")
        return str(error) or type(error).__name__


async def _run(hook: JsonObject, prober: NetworkProber, execute: Exec) -> str | None:
    if action := object_at(hook, "exec"):
        command = [str(word) for word in list_at(action, "command")]
        code, output = await execute(command, _HOUR_S)
        return None if code == 0 else output[:_OUTPUT_MAX] or f"exit code {code}"
    if action := object_at(hook, "httpGet"):
        await http_status(action, prober.host(action), prober.port(action))
        return None
    await asyncio.sleep(integer_at(hook, "sleep", "seconds"))
    return None

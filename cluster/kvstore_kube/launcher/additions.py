"""An API server with what runs in its process on request: audit log, faults, report, controllers.

What is not asked for is not imported.
"""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore_kube.kube_api import release

if TYPE_CHECKING:
    from kvstore_kube.apiserver.filters.audit_file import Rotation
    from kvstore_kube.apiserver.filters.audit_policy import Policy
    from kvstore_kube.apiserver.listener import Listener
    from kvstore_kube.apiserver.server import ApiServer


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditLog:
    """What is logged, where, and how."""

    path: str
    policy: "Policy"
    rotation: "Rotation"
    form: str
    is_strict: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Additions:
    """What is switched on; `kvstore kube apiserver --help` describes it."""

    audit: AuditLog | None = None
    has_faults: bool = False
    has_report: bool = False
    report_file: Path | None = None
    collects_garbage: bool = False
    idle_nodes: int | None = None
    """Unless it is None, all controllers and the scheduler run too."""


@asynccontextmanager
async def running(server: "ApiServer", additions: Additions) -> AsyncIterator[None]:
    """Run the server and its additions during the block.

    Raises:
        OSError: the audit log or the report's file cannot be written.
    """
    async with AsyncExitStack() as stack:
        if additions.audit is not None:
            _add_audit(server, additions.audit, stack)
        if additions.has_report or additions.report_file is not None:
            _add_report(server, additions.report_file, stack)
        faults = None
        if additions.has_faults:
            from kvstore_kube.apiserver.filters.faults import Faults

            faults = Faults(server.context, partial(_listener, server))
            server.filters.append(faults)  # innermost, so that the others see what clients see
        await stack.enter_async_context(server.running())
        if faults is not None:
            tasks = await stack.enter_async_context(asyncio.TaskGroup())
            stack.callback(tasks.create_task(faults.run()).cancel)
        if additions.collects_garbage or additions.idle_nodes is not None:
            from kvstore_kube.launcher import built_in

            stack.enter_context(release.serve(server.release))
            await stack.enter_async_context(built_in.running(server, nodes=additions.idle_nodes))
        yield


def _listener(server: "ApiServer") -> "Listener":
    assert server.listener is not None, "a request has arrived"
    return server.listener


def _add_audit(server: "ApiServer", log: AuditLog, stack: AsyncExitStack) -> None:
    from kvstore_kube.apiserver.filters.audit import Audit
    from kvstore_kube.apiserver.filters.audit_file import AuditFile

    file = AuditFile(log.path, log.rotation, server.context.clock)
    stack.callback(file.close)
    audit = Audit(server.context, log.policy, file.write, form=log.form, is_strict=log.is_strict)
    server.filters.append(audit)
    server.metrics.measurements.counters |= {
        "apiserver_audit_event_total": ("Audit events.", lambda: audit.events),
        "apiserver_audit_error_total": ("Audit events that were lost.", lambda: audit.errors),
    }


def _add_report(server: "ApiServer", path: Path | None, stack: AsyncExitStack) -> None:
    from kvstore_kube.apiserver.filters import report_text
    from kvstore_kube.apiserver.filters.report import Report

    report = Report(server.context)
    server.filters.append(report)
    if path is None:
        return
    # Opened now, to fail early. Appended to in one write, since `go test` runs several servers.
    file = stack.enter_context(path.open("ab", buffering=0))

    def write() -> None:
        content = report.to_json()
        is_json = path.suffix in {".json", ".jsonl"}
        file.write(f"{json.dumps(content) if is_json else report_text.text(content)}\n".encode())

    stack.callback(write)

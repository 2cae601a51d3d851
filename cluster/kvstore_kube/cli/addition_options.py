"""The options for the audit log and for tests, shared by the API server's two command lines."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import click

from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.cli.server_options import SWITCH
from kvstore_kube.launcher.additions import Additions, AuditLog

ENVIRONMENT_PREFIX = "KVSTORE_KUBE_"
Command = Callable[..., None]
_COUNT: dict[str, Any] = {"type": click.IntRange(min=0), "show_default": True}
_FOR_TESTS: Mapping[str, Mapping[str, Any]] = {
    "garbage-collection": {
        **SWITCH,
        "help": "Also run garbage collection, namespace deletion and service accounts.",
    },
    "workloads": {
        **SWITCH,
        "help": "Also run all controllers, the scheduler, and nodes that pretend to run pods.",
    },
    "idle-nodes": {
        "type": click.IntRange(0, 256),
        "help": "Number of nodes for --workloads. Default: 1.",
    },
    "faults": {**SWITCH, "help": "Let admins inject faults with `kvstore kube faults`."},
    "report": {**SWITCH, "help": "Record what clients do, for `kvstore kube report`."},
    "report-file": {
        "type": click.Path(dir_okay=False, path_type=Path),
        "help": "Append the report to this file on exit; as JSON if it is named *.json.",
    },
}
_FOR_AUDIT: Mapping[str, Mapping[str, Any]] = {
    "audit-policy-file": {
        "metavar": "FILE",  # not a click.Path, since an empty value means none
        "help": "Policy (audit.k8s.io/v1) that says which requests are logged.",
    },
    "audit-log-path": {"help": "File for the audit log; - is standard output."},
    "audit-log-format": {
        "type": click.Choice(["json", "legacy"]),
        "default": "json",
        "show_default": True,
        "help": "Format of the audit log.",
    },
    "audit-log-mode": {
        "type": click.Choice(["batch", "blocking", "blocking-strict"]),
        "default": "blocking",
        "show_default": True,
        "help": "blocking-strict fails requests that cannot be logged; batch is like blocking.",
    },
    "audit-log-maxsize": {
        **_COUNT,
        "default": 100,
        "help": "Size in MiB at which the audit log is rotated; 0 for never.",
    },
    "audit-log-maxbackup": {
        **_COUNT,
        "default": 100,
        "help": "Number of rotated audit logs to keep; 0 for all.",
    },
    "audit-log-maxage": {
        **_COUNT,
        "default": 366,
        "help": "Days to keep rotated audit logs; 0 for ever.",
    },
    "audit-log-compress": {**SWITCH, "help": "Compress rotated audit logs with gzip."},
}


def options(*, reads_environment: bool) -> Callable[[Command], Command]:
    """Return a decorator that adds the options to a command.

    Only the program that a test framework starts reads the environment. A cluster for other uses
    must not gain a second controller manager from a variable that was set for tests.
    """

    def decorate(command: Command) -> Command:
        for name, settings in reversed([*_FOR_AUDIT.items(), *_FOR_TESTS.items()]):
            variable = f"{ENVIRONMENT_PREFIX}{name.upper().replace('-', '_')}"
            more = {"envvar": variable, "show_envvar": True} if reads_environment else {}
            command = click.option(f"--{name}", **{**settings, **more})(command)
        return command

    return decorate


def additions(flags: Mapping[str, Any]) -> Additions:
    """Return what the options switch on.

    Raises:
        click.UsageError: the audit policy is invalid, the report's directory is missing, or there
            are nodes without workloads.
    """
    nodes = flags["idle_nodes"]
    if nodes is not None and flags["workloads"] is None:
        raise click.UsageError(
            "--idle-nodes requires --workloads"
            f" (for envtest, {ENVIRONMENT_PREFIX}WORKLOADS=1; for KubeCluster, workloads=True)"
        )
    if (report_file := flags["report_file"]) is not None and not report_file.parent.is_dir():
        raise click.UsageError(f"--report-file: {report_file.parent} is not a directory")
    return Additions(
        audit=_audit_log(flags),
        has_faults=bool(flags["faults"]),
        has_report=bool(flags["report"]),
        report_file=report_file,
        collects_garbage=bool(flags["garbage_collection"]),
        idle_nodes=(1 if nodes is None else nodes) if flags["workloads"] else None,
    )


def _audit_log(flags: Mapping[str, Any]) -> AuditLog | None:
    path, policy_file = flags["audit_log_path"], flags["audit_policy_file"]
    if not policy_file:
        if path:  # kube-apiserver starts too
            click.echo("--audit-log-path has no effect without --audit-policy-file", err=True)
        return None
    from kvstore_kube.apiserver.filters import audit_file, audit_policy

    try:
        policy = audit_policy.parse(Path(policy_file).read_bytes())
    except (InvalidFile, OSError) as error:
        raise click.UsageError(f"--audit-policy-file: {policy_file}: {error}") from None
    if not path:
        return None
    return AuditLog(
        path=path,
        policy=policy,
        rotation=audit_file.Rotation(
            size_bytes_max=flags["audit_log_maxsize"] << 20,
            backups_max=flags["audit_log_maxbackup"],
            age_days_max=flags["audit_log_maxage"],
            compresses=bool(flags["audit_log_compress"]),
        ),
        form=flags["audit_log_format"],
        is_strict=flags["audit_log_mode"] == "blocking-strict",
    )

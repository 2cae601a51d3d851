"""`kvstore doctor`: measures this machine, queries the members, and suggests fixes."""

import asyncio
import contextlib
import datetime
import email.utils
import errno
import json
import os
import shutil
import ssl
import tempfile
import time
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

import click

from kvstore.base import member_http, system_calls
from kvstore.cli import doctor_findings as findings
from kvstore.cli.doctor_findings import Finding, Grade, MemberReport
from kvstore.cli.doctor_peers import of_peer_ports
from kvstore.client.profiles import InvalidSettings
from kvstore.client.settings import Settings
from kvstore.ctl.connecting import connection_options
from kvstore.ctl.failure import Stop
from kvstore.ctl.session import Session
from kvstore.ctl.settings import settings_from
from kvstore.local.ports import owner, taken_ports
from kvstore.server.data_directory import unusable_because
from kvstore.server.tls.contexts import TlsFiles, TlsRules, own_certificate_problem

_SYNCS = 200
_WRITE_BYTES = 4096
_LOOP_S = 1.0
_LOOP_STEP_S = 0.005
_MARKS = {Grade.OK: "ok  ", Grade.NOTE: "note", Grade.BAD: "BAD "}


@connection_options
@click.command(epilog="Examples: `kvstore doctor --data-dir /var/lib/kv`, `kvstore doctor --json`")
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path, file_okay=False),
    help="Data directory whose disk to measure (default: the current directory).",
)
@click.option(
    "--port",
    "ports",
    type=click.IntRange(1, 65535),
    multiple=True,
    help="Check that this port is free; repeatable.",
)
@click.option("--peer-cert-file", help="Check that peers would accept this certificate.")
@click.option("--peer-key-file", help="Private key of --peer-cert-file.")
@click.option("--peer-trusted-ca-file", help="CA bundle that verifies peer certificates.")
@click.option("--no-members", is_flag=True, help="Check only this machine and the given files.")
@click.option("--json", "as_json", is_flag=True, help="Print the findings as JSON.")
def doctor(
    data_dir: Path | None,
    ports: tuple[int, ...],
    *,
    no_members: bool,
    as_json: bool,
    **flags: str | None,
) -> None:
    """Diagnose disk, clock, port, certificate, member and backup problems.

    Exits with status 1 if any finding is marked BAD.
    """
    results = _of_machine(data_dir, ports)
    peer = [flags.pop(f"peer_{name}_file") or "" for name in ("cert", "key", "trusted_ca")]
    if any(peer):
        if not all(peer):
            raise click.UsageError(
                "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file must be used together"
            )
        certificate, key, ca = peer
        results += _of_files(certificate, key, ca, ("client", "server"))
    if no_members:
        results += _of_files(flags["cert"] or "", flags["key"] or "", flags["cacert"] or "")
    else:
        try:
            settings = settings_from({name: text for name, text in flags.items() if text})
        except Stop as stop:
            raise click.ClickException(stop.message) from stop
        results += _of_files(settings.certificate_file, settings.key_file, settings.ca_file)
        results += _of_members(settings)
    if as_json:
        shown = [{**asdict(finding), "grade": finding.grade.value} for finding in results]
        click.echo(json.dumps(shown, indent=2))
    else:
        for line in _lines(results):
            click.echo(line)
    raise click.exceptions.Exit(int(any(finding.grade is Grade.BAD for finding in results)))


def _lines(results: Sequence[Finding]) -> list[str]:
    lines = []
    for finding in results:
        lines.append(f"{_MARKS[finding.grade]} {finding.check}: {finding.text}")
        if finding.fix:
            lines.append(f"     {finding.fix}.")
    return lines


# --- this machine


def _of_machine(data_dir: Path | None, ports: Sequence[int]) -> list[Finding]:
    directory = data_dir or Path.cwd()
    taken = set(taken_ports(ports))
    system_calls.raise_open_files_limit()  # as a member does at startup
    limit = system_calls.open_files_limit()
    return [
        *_of_directory(directory),
        findings.loop(asyncio.run(_wake_delays())),
        findings.clock(is_synchronized=system_calls.is_clock_synchronized()),
        findings.files(limit),
        *(findings.port(port, owner(port), is_free=port not in taken) for port in ports),
    ]


def _of_directory(directory: Path) -> list[Finding]:
    try:
        usage = shutil.disk_usage(directory)
        if why := unusable_because(directory, directory / "member" / "wal"):
            first = Finding("data", Grade.BAD, f"no member can start on {directory}", why)
        else:
            first = _of_disk(directory)
    except OSError as error:
        raise click.ClickException(f"cannot write to {directory}: {error.strerror}") from error
    return [first, findings.space(usage.free, usage.total, str(directory)), *_of_repairs(directory)]


def _of_repairs(directory: Path) -> list[Finding]:
    if not (directory / "member").is_dir():
        return []
    from kvstore.backend.damage import DAMAGED_FILE
    from kvstore.server.lifecycle.directory import COPIES_MAX, RepairDirectory, size_bytes

    files, results = RepairDirectory(directory, directory / "member" / "wal"), []
    try:
        if files.record.exists():
            request = files.stored_request()
            cause = request.cause if request else "an unknown cause"
            results.append(findings.unfinished_repair(str(files.record), cause))
        if (verdict := files.stored_verdict()) is not None:
            results.append(Finding("repair", Grade.BAD, "its history is abandoned", str(verdict)))
        results += [
            findings.damaged(str(mark), mark.read_text(errors="replace").strip())
            for mark in sorted(files.member.glob(f"keyspace.*/{DAMAGED_FILE}"))
        ]
        if copies := files.copies():
            aside = copies[0].parent
            results.append(
                findings.set_aside(str(aside), len(copies), COPIES_MAX, size_bytes(aside))
            )
    except OSError as error:
        results.append(
            Finding("repair", Grade.NOTE, f"cannot read {files.member}: {error.strerror}")
        )
    return results


def _of_disk(directory: Path) -> Finding:
    try:
        return findings.disk(_sync_times(directory), str(directory))
    except OSError as error:
        if error.errno not in {errno.ENOSPC, errno.EDQUOT}:
            raise
        text = f"cannot write to {directory}: {error.strerror}"
        return Finding("disk", Grade.BAD, text, "Free space or inodes there, or raise the quota")


def _sync_times(directory: Path) -> list[float]:
    """Return the fsync latencies of small writes to the disk of `directory`, in seconds."""
    with tempfile.TemporaryFile(dir=directory) as file:
        times_s = []
        for number in range(_SYNCS):
            os.pwrite(file.fileno(), bytes(_WRITE_BYTES), number * _WRITE_BYTES)
            started = time.perf_counter()
            system_calls.sync_data(file.fileno())
            times_s.append(time.perf_counter() - started)
        return times_s


async def _wake_delays() -> list[float]:
    """Return samples of an idle event loop's timer lag, in seconds."""
    delays_s = []
    end = time.perf_counter() + _LOOP_S
    while (started := time.perf_counter()) < end:
        await asyncio.sleep(_LOOP_STEP_S)
        delays_s.append(time.perf_counter() - started - _LOOP_STEP_S)
    return delays_s


# --- files and members


def _of_files(
    certificate: str, key: str, ca: str, roles: Sequence[str] = ("client",)
) -> list[Finding]:
    """Check the certificates' expiry, and that a member would accept `certificate` in `roles`."""
    results = []
    is_complete = bool(certificate and ca)
    for path in filter(None, (ca, certificate)):
        try:
            results.append(findings.certificate(path, _days_left(Path(path).read_bytes())))
        except (OSError, ValueError) as error:
            fix = "Specify a PEM file that this user can read"
            text = f"{path} cannot be read: {error}"
            results.append(Finding("certificates", Grade.BAD, text, fix))
            is_complete = False
    if not is_complete:
        return results
    if "server" not in roles and not _names_issuer(ca, certificate):
        # --cacert verifies the members, which may trust different CAs for their clients.
        text = f"{certificate} is not from a CA in {ca}, so it was not verified"
        return [*results, Finding("certificates", Grade.NOTE, text)]
    files = TlsFiles(certificate=certificate, key=key, trusted_ca=ca)
    return results + [
        findings.acceptance(certificate, role, _refusal(files, role)) for role in roles
    ]


def _names_issuer(ca: str, certificate: str) -> bool:
    from cryptography import x509

    trusted, chain = (
        x509.load_pem_x509_certificates(Path(path).read_bytes()) for path in (ca, certificate)
    )
    return not {ca.subject for ca in trusted}.isdisjoint(link.issuer for link in chain)


def _refusal(files: TlsFiles, role: str) -> str:
    try:
        return own_certificate_problem(files, TlsRules(), as_client=role == "client")
    except OSError as error:
        return str(error)


def _days_left(pem: bytes) -> float:
    from cryptography import x509

    certificate = x509.load_pem_x509_certificates(pem)[0]
    left = certificate.not_valid_after_utc - datetime.datetime.now(datetime.UTC)
    return left.total_seconds() / 86400


def _of_members(settings: Settings) -> list[Finding]:
    try:
        settings.tls()
    except InvalidSettings as error:
        fix = "Correct --cacert, --cert and --key"
        return [Finding("members", Grade.BAD, f"not checked: {error}", fix)]
    reports = [_probe(Session(settings), name) for name in settings.endpoints]
    results = [*findings.members(reports)]
    if full := [report.endpoint for report in reports if report.is_nearly_full]:
        results.append(_of_usage(Session(settings), full[0]))
    if responding := [report.endpoint for report in reports if not report.problem]:
        results += of_peer_ports(Session(settings), responding[0])
    return results


def _probe(session: Session, endpoint: str) -> MemberReport:
    from kvstore.client import calls
    from kvstore.ctl.commands.versions import read_versions

    metrics = _metrics(session.settings, endpoint)
    repairs, phase = (
        findings.repairs_in(metrics),
        findings.label_in(metrics, "kvstore_member_phase"),
    )
    try:
        status = session.exchange(calls.status(), endpoint)
    except Stop as stop:
        has_leader = findings.sample(metrics, "etcd_server_has_leader") != 0
        return MemberReport(
            endpoint=endpoint,
            problem=stop.message,
            has_leader=has_leader,
            repairs=repairs,
            phase=phase,
        )
    try:
        versions = read_versions(session, endpoint)
    except Stop:  # etcd and older releases have no cluster version
        versions = None
    try:
        members = session.exchange(calls.member_list(linearizable=False), endpoint).members[:]
    except Stop:  # a learner lists none
        members = []
    return MemberReport(
        endpoint=endpoint,
        cluster_id=status.header.cluster_id,
        has_leader=bool(status.leader),
        leader=status.leader,
        members=tuple(sorted(member.ID for member in members)),
        joining=tuple(
            member.ID for member in (versions.members if versions else ()) if member.is_joining
        ),
        history=findings.label_in(metrics, "kvstore_member_history"),
        phase=phase,
        is_read_replica=status.isReadReplica,
        raft_index=status.raftAppliedIndex,
        used_bytes=status.dbSizeInUse,
        file_bytes=status.dbSize,
        quota_bytes=status.dbSizeQuota,
        alarms=tuple(text.strip() for text in status.errors if "alarm:" in text),
        clock_ahead_s=_clock_ahead_s(session.settings, endpoint),
        certificate_days=_shown_days(session.settings, endpoint),
        cluster_version=versions.version if versions else 0,
        versions_supported=tuple(
            (member.name or f"{member.ID:x}", member.version_max)
            for member in (versions.members if versions else ())
        ),
        repairs=repairs,
        backup=findings.backup_in(metrics),
    )


def _of_usage(session: Session, endpoint: str) -> Finding:
    from kvstore.ctl.commands.usage import read_usage, stand_out
    from kvstore.wire.pb import usage_pb2

    try:
        usage = read_usage(session, usage_pb2.UsageRequest(), endpoint)
    except Stop as stop:
        return Finding("quota", Grade.NOTE, f"cannot tell what fills the quota: {stop.message}")
    fix = "`kvstorectl du` shows more. A compaction frees the history"
    return Finding("quota", Grade.NOTE, f"the largest: {'; '.join(stand_out(usage))}", fix)


def _url(settings: Settings, endpoint: str) -> str:
    if "://" in endpoint:
        return endpoint
    return f"{'https' if settings.is_tls else 'http'}://{endpoint}"


def _metrics(settings: Settings, endpoint: str) -> str:
    """Return the text of `/metrics`; empty if the endpoint does not serve it."""
    url = _url(settings, endpoint)
    context = settings.tls_context() if url.startswith("https") else None
    with contextlib.suppress(OSError, ValueError):
        return member_http.get(f"{url}/metrics", context=context, timeout_s=5).text
    return ""


def _clock_ahead_s(settings: Settings, endpoint: str) -> float | None:
    url = _url(settings, endpoint)
    context = settings.tls_context() if url.startswith("https") else None
    with contextlib.suppress(OSError, TypeError, ValueError):
        sent_at = time.time()
        page = member_http.get(f"{url}/version", context=context, timeout_s=5)
        there = email.utils.parsedate_to_datetime(page.headers["Date"]).timestamp()
        # The Date header is truncated to whole seconds, so it is 0.5 s behind on average.
        return round(there + 0.5 - (sent_at + time.time()) / 2, 1)
    return None


def _shown_days(settings: Settings, endpoint: str) -> float | None:
    url = _url(settings, endpoint)
    if not url.startswith("https://"):
        return None
    host, _, port = url.removeprefix("https://").rpartition(":")
    with contextlib.suppress(OSError, ValueError):
        return _days_left(ssl.get_server_certificate((host.strip("[]"), int(port))).encode())
    return None

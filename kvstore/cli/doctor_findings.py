"""Turns the measurements of `kvstore doctor` into findings with suggested fixes. No I/O."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum

from kvstore.base.limits import GIB, MIB, Limits
from kvstore.base.phase import Phase

DISK_SYNC_P99_S = 0.010
"""The limit that etcd recommends. A slower disk causes leader elections under load."""
LOOP_LAG_P99_S = 0.050
CLOCK_SKEW_S = 2.0
"""Allows for the one-second resolution of the Date header."""
CERTIFICATE_DAYS = 30
QUOTA_SHARE = 0.8
OPEN_FILES = 4096
BEHIND_ENTRIES = 5000
FREE_SHARE = 0.05
FREE_BYTES_AMPLE = 4 * GIB
"""Free space that is always sufficient, regardless of the disk's size."""
BACKUP_LAG_S = 60
_REPAIR_SAMPLE = re.compile(r'^kvstore_member_repair\{member="(\w+)",state="(\w+)"', re.MULTILINE)


class Grade(Enum):
    """The severity of a finding."""

    OK = "ok"
    NOTE = "note"
    """Informational, or the measurement was not possible."""
    BAD = "bad"


@dataclass(frozen=True, slots=True)
class Finding:
    check: str
    grade: Grade
    text: str
    fix: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupReport:
    """What a member's metrics say about continuous backup."""

    has_target: bool
    is_active: bool = False
    lag_s: float = 0.0
    revision: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberReport:
    """The status that one endpoint reported."""

    endpoint: str
    problem: str = ""
    """The error if the endpoint did not respond. Only the metrics' fields may then be set."""
    cluster_id: int = 0
    has_leader: bool = True
    leader: int = 0
    members: tuple[int, ...] = ()
    joining: tuple[int, ...] = ()
    history: str = ""
    """The token of the last term that it has applied; empty if unknown."""
    phase: str = ""
    is_read_replica: bool = False
    raft_index: int = 0
    used_bytes: int = 0
    file_bytes: int = 0
    quota_bytes: int = 0
    alarms: tuple[str, ...] = ()
    clock_ahead_s: float | None = None
    """How far the member's clock is ahead of this machine's; None if unknown."""
    certificate_days: float | None = None
    """Days until the member's certificate expires; None without TLS."""
    cluster_version: int = 0
    """0 if the member has none: it is etcd, or an older release."""
    versions_supported: tuple[tuple[str, int], ...] = ()
    """The name of each member, and the newest cluster version that it supports."""
    repairs: tuple[tuple[str, str], ...] = ()
    """The ID and the state of each member that it knows to be under repair."""
    backup: BackupReport | None = None
    """None if the metrics are unavailable."""

    @property
    def quota_share(self) -> float:
        return self.used_bytes / self.quota_bytes if self.quota_bytes > 0 else 0.0

    @property
    def is_nearly_full(self) -> bool:
        return self.quota_share >= QUOTA_SHARE or any("NOSPACE" in alarm for alarm in self.alarms)


def percentile(samples: Sequence[float], share: float) -> float:
    """Return the `share` quantile of the samples, for example 0.99 for the p99."""
    ordered = sorted(samples)
    return ordered[min(int(len(ordered) * share), len(ordered) - 1)]


def disk(samples_s: Sequence[float], directory: str) -> Finding:
    p99 = percentile(samples_s, 0.99)
    text = f"p99 fsync latency in {directory} is {1000 * p99:.1f} ms"
    if p99 <= DISK_SYNC_P99_S:
        return Finding("disk", Grade.OK, text)
    fix = (
        f"Above {1000 * DISK_SYNC_P99_S:.0f} ms, the leader's heartbeats are delayed. Put "
        "--wal-dir on a dedicated local SSD, or raise --heartbeat-interval and "
        "--election-timeout"
    )
    return Finding("disk", Grade.BAD, text, fix)


def space(free_bytes: int, total_bytes: int, directory: str) -> Finding:
    text = f"{free_bytes // MIB} of {total_bytes // MIB} MiB are free on the disk of {directory}"
    reserve = Limits().reserve_bytes
    if free_bytes >= max(2 * reserve, min(FREE_SHARE * total_bytes, FREE_BYTES_AMPLE)):
        return Finding("space", Grade.OK, text)
    fix = (
        f"A member reserves the last {reserve // MIB} MiB and rejects puts that would use them. "
        "Free up space, enlarge the disk, or delete keys and compact"
    )
    state = "full" if free_bytes <= reserve else "nearly full"
    return Finding("space", Grade.BAD, f"{text}: it is {state}", fix)


def unfinished_repair(record: str, cause: str) -> Finding:
    text = f"{record} holds an unfinished repair, after: {cause}"
    fix = "Start the member if it is not running. Its log says what the repair waits for"
    return Finding("repair", Grade.BAD, text, fix)


def damaged(mark: str, cause: str) -> Finding:
    fix = (
        "Check the disk, and start the member if it is not running: it repairs itself from its "
        "peers. Its log says what the repair waits for"
    )
    return Finding("repair", Grade.BAD, f"{mark} marks the keyspace as damaged: {cause}", fix)


def set_aside(directory: str, copies: int, copies_max: int, size_bytes: int) -> Finding:
    text = (
        f"{directory} holds {size_bytes // MIB} MiB of damaged files, from {copies} of at most "
        f"{copies_max} repairs"
    )
    fix = "Check the disk, then remove them. At the limit, the member no longer repairs itself"
    return Finding("repair", Grade.NOTE if copies < copies_max else Grade.BAD, text, fix)


def loop(lags_s: Sequence[float]) -> Finding:
    p99 = percentile(lags_s, 0.99)
    text = f"p99 timer lag of an idle event loop is {1000 * p99:.1f} ms"
    if p99 <= LOOP_LAG_P99_S:
        return Finding("loop", Grade.OK, text)
    fix = "The CPUs are busy with other work: give the members dedicated CPUs"
    return Finding("loop", Grade.BAD, text, fix)


def clock(*, is_synchronized: bool | None) -> Finding:
    if is_synchronized is None:
        return Finding("clock", Grade.NOTE, "cannot determine whether the clock is synchronized")
    if is_synchronized:
        return Finding("clock", Grade.OK, "the system clock is synchronized")
    text = "the system clock is not synchronized"
    fix = "Run chrony or systemd-timesyncd: certificate and JWT expiry depend on the clock"
    return Finding("clock", Grade.NOTE, text, fix)


def files(limit: int) -> Finding:
    text = f"the open file limit is {limit}"
    if limit >= OPEN_FILES:
        return Finding("files", Grade.OK, text)
    fix = (
        f"Each connection uses a file descriptor. Run `ulimit -n {16 * OPEN_FILES}`, or set "
        "LimitNOFILE in the systemd unit"
    )
    return Finding("files", Grade.BAD, text, fix)


def port(number: int, owner: str | None, *, is_free: bool) -> Finding:
    if is_free:
        return Finding("ports", Grade.OK, f"port {number} is free")
    text = f"port {number} is taken" + (f" by {owner}" if owner else "")
    fix = "Stop that process, or use another port in --listen-client-urls / --listen-peer-urls"
    return Finding("ports", Grade.BAD, text, fix)


def certificate(name: str, days: float) -> Finding:
    if days > CERTIFICATE_DAYS:
        return Finding("certificates", Grade.OK, f"{name} is valid for {days:.0f} days")
    fix = (
        "Renew it (`kvstore tls init` or `kvstore tls client`) and replace the file; members "
        "reload it automatically"
    )
    if days > 0:
        return Finding("certificates", Grade.BAD, f"{name} expires in {days:.0f} days", fix)
    return Finding("certificates", Grade.BAD, f"{name} expired {-days:.0f} days ago", fix)


def acceptance(name: str, role: str, refusal: str) -> Finding:
    """Grade a trial TLS handshake with a certificate. `refusal` is empty if it succeeded."""
    if not refusal:
        return Finding("certificates", Grade.OK, f"members accept {name} as a {role} certificate")
    text = f"members refuse {name} as a {role} certificate: {refusal}"
    fix = "Have it reissued without that defect, or create a new one with `kvstore tls`"
    return Finding("certificates", Grade.BAD, text, fix)


def peer_port(url: str, certificate: str, *, is_accepted: bool, has_hosts: bool) -> Finding:
    """Grade a request to a peer port with the certificate that doctor uses as a client."""
    if not is_accepted:
        return Finding("peers", Grade.OK, f"{url} refuses the client certificate {certificate}")
    if has_hosts:
        text = f"{url} accepts {certificate} as a peer's, which is right only if it is a member's"
        return Finding("peers", Grade.NOTE, text, "Run doctor with a client's certificate")
    text = f"{url} accepts the client certificate {certificate}, so clients can act as members"
    fix = (
        "Restart the members one at a time with the flags that `kvstore tls init` prints, which "
        "also enable revocation. With other certificates, use --peer-cert-allowed-cn, or a "
        "--peer-trusted-ca-file that signs no clients"
    )
    return Finding("peers", Grade.BAD, text, fix)


def repairs_in(metrics: str) -> tuple[tuple[str, str], ...]:
    """Return the ID and the state of each member under repair, from the text of `/metrics`."""
    return tuple(_REPAIR_SAMPLE.findall(metrics))


def sample(metrics: str, name: str) -> float | None:
    """Return the value of a metric without labels from the text of `/metrics`, if it is there."""
    match = re.search(rf"^{name} (\d+(?:\.\d+)?(?:e[+-]\d+)?)$", metrics, re.MULTILINE)
    return float(match[1]) if match else None


def label_in(metrics: str, name: str) -> str:
    """Return the label of the sample that is not 0, of a metric with one label; "" if none is."""
    match = re.search(rf'^{name}{{\w+="(\w+)"}} [1-9]', metrics, re.MULTILINE)
    return match[1] if match else ""


def backup_in(metrics: str) -> BackupReport | None:
    """Return the state of the backup from the text of `/metrics`; None if that is no member's."""
    if sample(metrics, "etcd_server_has_leader") is None:
        return None
    active = sample(metrics, "kvstore_backup_active")
    return BackupReport(
        has_target=active is not None,
        is_active=bool(active),
        lag_s=sample(metrics, "kvstore_backup_lag_seconds") or 0.0,
        revision=int(sample(metrics, "kvstore_backup_revision") or 0),
    )


def members(seen: Sequence[MemberReport]) -> list[Finding]:
    """Check each member, then compare their clocks."""
    findings = []
    ahead = max((report.raft_index for report in seen if not report.problem), default=0)
    for report in seen:
        if report.phase not in {"", Phase.SERVING}:
            findings.append(_phase(report))
        if report.problem and not report.has_leader:  # a login needs a leader
            findings.append(_leader(report))
            continue
        if report.problem:
            text = f"{report.endpoint} does not respond: {report.problem}"
            fix = "Check that the process is running and its port is reachable, and read its log"
            findings.append(Finding("members", Grade.BAD, text, fix))
            continue
        findings += [_leader(report), _lag(report, ahead), _quota(report), *_alarms(report)]
        if report.certificate_days is not None:
            findings.append(
                certificate(f"the certificate of {report.endpoint}", report.certificate_days)
            )
    return [
        *findings,
        *(_clusters(seen) or _disagreements(seen)),
        *_joining(seen),
        *_repairs(seen),
        *_backup(seen),
        *_version(seen),
        *_skew([report for report in seen if not report.problem]),
    ]


def _leader(report: MemberReport) -> Finding:
    if report.has_leader:
        role = ", a read replica," if report.is_read_replica else ""
        return Finding("members", Grade.OK, f"{report.endpoint}{role} responds and has a leader")
    text = f"{report.endpoint} has no leader"
    fix = (
        "A quorum of members must be running and able to reach each other: check the peer ports. "
        "Its log says if they refuse it, or have another history"
    )
    return Finding("members", Grade.BAD, text, fix)


def _lag(report: MemberReport, ahead: int) -> Finding:
    behind = ahead - report.raft_index
    text = f"{report.endpoint} is {behind} entries behind the most current member"
    if behind <= BEHIND_ENTRIES:
        return Finding("members", Grade.OK, text)
    fix = "Its disk, network or CPU cannot keep up with the writes: run doctor on its machine"
    return Finding("members", Grade.BAD, text, fix)


def _quota(report: MemberReport) -> Finding:
    share = report.quota_share
    text = f"{report.endpoint} uses {share:.0%} of its space quota"
    if share < QUOTA_SHARE:
        return Finding("quota", Grade.OK, text)
    fix = (
        "Compact old revisions (`kvstorectl compaction`, or --auto-compaction-retention), delete "
        "what is not needed, or raise --quota-backend-bytes"
    )
    return Finding("quota", Grade.BAD, text, fix)


def _alarms(report: MemberReport) -> list[Finding]:
    fixes = {
        "NOSPACE": "Free up space (see the quota finding), then run `kvstorectl alarm disarm`",
        "CORRUPT": "Replace that member (`member remove`, `member add`), then disarm the alarm",
    }
    return [
        Finding("alarms", Grade.BAD, f"{report.endpoint} reports {alarm}", fix)
        for alarm in report.alarms
        for kind, fix in fixes.items()
        if kind in alarm
    ]


def _clusters(seen: Sequence[MemberReport]) -> list[Finding]:
    known = [report for report in seen if report.cluster_id]
    if len({report.cluster_id for report in known}) <= 1:
        return []
    listed = ", ".join(f"{report.endpoint} to {report.cluster_id:x}" for report in known)
    fix = (
        "Check the endpoints. If a member was started with other --initial-cluster flags, or "
        "restored to another state, stop it, move its data away, and start it with "
        "--initial-cluster-state existing"
    )
    text = f"the endpoints belong to different clusters: {listed}"
    return [Finding("members", Grade.BAD, text, fix)]


def _disagreements(seen: Sequence[MemberReport]) -> list[Finding]:
    """Compare the members that have a leader: the others may merely be behind."""
    led = [report for report in seen if report.leader]
    views = {
        "leader": [f"{report.leader:x}" for report in led],
        "members": [" ".join(f"{member:x}" for member in report.members) for report in led],
        "history": [report.history for report in led],
    }
    fix = (
        "Unless that passes with an election or a membership change, there are two clusters, as "
        "after --force-new-cluster or a revert of disks. Stop the one that you do not want"
    )
    findings = []
    for subject, values in views.items():
        known = {report.endpoint: value for report, value in zip(led, values, strict=True) if value}
        if len(set(known.values())) > 1:
            listed = ", ".join(f"{endpoint} has {value}" for endpoint, value in known.items())
            text = f"the endpoints disagree on the {subject}: {listed}"
            findings.append(Finding("members", Grade.BAD, text, fix))
    return findings


def _joining(seen: Sequence[MemberReport]) -> list[Finding]:
    fix = "It gets one once it runs and has caught up with a leader. Keep the other voters running"
    return [
        Finding("members", Grade.NOTE, f"member {member:x} is joining, and has no vote yet", fix)
        for member in sorted({member for report in seen for member in report.joining})
    ]


def _phase(report: MemberReport) -> Finding:
    text = f"{report.endpoint} is in the phase {report.phase}"
    return Finding("members", Grade.NOTE, text, "If that lasts, its log says what it waits for")


def _backup(seen: Sequence[MemberReport]) -> list[Finding]:
    may_lead = [member for member in seen if not member.is_read_replica]
    reports = {member.endpoint: member.backup for member in may_lead if member.backup is not None}
    findings = [
        _backup_progress(name, backup) for name, backup in reports.items() if backup.is_active
    ]
    without = [name for name, backup in reports.items() if not backup.has_target]
    if 0 < len(without) < len(reports):
        text = f"there is no --backup-target on {', '.join(without)}"
        fix = "Nothing is backed up while such a member leads: give all members the same target"
        findings.append(Finding("backup", Grade.BAD, text, fix))
    return findings


def _backup_progress(endpoint: str, report: BackupReport) -> Finding:
    text = f"the backup reaches revision {report.revision}"
    if not report.revision:
        text = "the backup has no known full backup yet"
    text += f", and is {report.lag_s:.0f} s behind"
    if report.lag_s > BACKUP_LAG_S:
        fix = f"The target may be down, full or slow: see the log of {endpoint}"
        return Finding("backup", Grade.BAD, text, fix)
    return Finding("backup", Grade.OK if report.revision else Grade.NOTE, text)


def _repairs(seen: Sequence[MemberReport]) -> list[Finding]:
    findings = []
    for member, state in sorted({repair for report in seen for repair in report.repairs}):
        if state == "waiting":
            text = f"member {member} has lost its data, and waits to be replaced"
            fix = (
                "That needs a majority of healthy members: start them. If there is none, start "
                "the one that is furthest ahead with --force-new-cluster, or restore a backup"
            )
            findings.append(Finding("repair", Grade.BAD, text, fix))
        else:
            text = f"member {member} is catching up after a loss of data"
            findings.append(Finding("repair", Grade.NOTE, text, "Check the disk of its machine"))
    return findings


def _version(seen: Sequence[MemberReport]) -> list[Finding]:
    newest = max(seen, key=lambda report: report.cluster_version, default=None)
    if newest is None or not newest.cluster_version:
        return []
    version, supported = newest.cluster_version, newest.versions_supported
    text = f"the cluster version is {version}"
    best = max((number for _, number in supported), default=version)
    if too_old := [name for name, number in supported if 0 < number < version]:
        text += f", which is too new for {', '.join(too_old)}"
        return [Finding("version", Grade.BAD, text, "Upgrade or remove those members")]
    if best <= version:
        return [Finding("version", Grade.OK, text)]
    if behind := [name for name, number in supported if number < best]:
        text += f"; version {best} is not supported by {', '.join(behind)}"
        fix = "Upgrade, start or remove those members, or drop their --cluster-version-max"
        return [Finding("version", Grade.NOTE, text, fix)]
    fix = "Once you no longer need to downgrade, run `kvstorectl cluster-version raise`"
    return [Finding("version", Grade.NOTE, f"{text}, and all members support {best}", fix)]


def _skew(seen: Sequence[MemberReport]) -> list[Finding]:
    clocks = [report.clock_ahead_s for report in seen if report.clock_ahead_s is not None]
    if not clocks:
        return []
    skew = max([*clocks, 0.0]) - min([*clocks, 0.0])
    text = f"clocks of the members and of this machine differ by {skew:.0f} s at most"
    if skew <= CLOCK_SKEW_S:
        return [Finding("skew", Grade.OK, text)]
    fix = "Synchronize the clocks. Skew affects certificates, JWTs and logs, but not leases"
    return [Finding("skew", Grade.BAD, text, fix)]

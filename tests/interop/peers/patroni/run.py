"""The scenario of `patroni.sh`: Patroni on kvstore, through switchovers and failures."""

import contextlib
import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.interop.peers.environments import MISSING, Environment, NoPackages
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.ports import free_ports

PACKAGES = ("patroni[etcd3]==4.1.5", "psycopg[binary]>=3.2")
TIMEOUT_S = 180.0
"""The timeout for steps that take Patroni a few seconds on an idle machine."""
ROWS_MORE = 20
"""The number of rows to commit in each state before the next step."""
NEEDED = (
    "postgres",
    "initdb",
    "pg_ctl",
    "pg_basebackup",
    "pg_rewind",
    "pg_controldata",
    "pg_isready",
)


@dataclass
class Server:
    """A PostgreSQL server and the Patroni that manages it."""

    name: str
    directory: Path
    configuration: Path
    port: int
    rest_port: int
    command: Sequence[str]
    user: str | None
    process: subprocess.Popen[bytes] | None = field(default=None)

    def start(self) -> None:
        """Start Patroni, which starts PostgreSQL."""
        command = [*self.command, str(self.configuration)]
        self.process = start_as(self.user, command, self.directory)

    def lose(self) -> None:
        """Kill both processes, as if their machine had failed."""
        assert self.process is not None
        self.process.kill()
        self.process.wait()
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, ValueError, IndexError):
            pid = int((self.directory / "data/postmaster.pid").read_text().splitlines()[0])
            os.kill(pid, signal.SIGKILL)

    def role(self) -> str | None:
        """Return PostgreSQL's role according to Patroni; None if it is not running."""
        try:
            with urllib.request.urlopen(
                f"http://127.0.0.1:{self.rest_port}/patroni", timeout=5
            ) as response:
                said = json.load(response)
        except (urllib.error.URLError, OSError, ValueError):
            return None
        return said["role"] if said["state"] in {"running", "streaming"} else None


def start_as(user: str | None, command: Sequence[str], home: Path) -> subprocess.Popen[bytes]:
    """Start a process as `user`, if given; its output goes to `log` in its home directory."""
    with (home / "log").open("ab") as log:
        return subprocess.Popen(
            command,
            cwd=home,
            env={**os.environ, "HOME": str(home)},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            user=user,
            group=None if user is None else pwd.getpwnam(user).pw_gid,
            extra_groups=None if user is None else [],
        )


class Rows:
    """Commits rows continuously, and tracks which commits were acknowledged."""

    def __init__(self, command: Sequence[str], reach: str, directory: Path) -> None:
        self._command, self._reach, self._file = command, reach, directory / "committed"
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> "Rows":
        with self._file.open("wb") as committed:
            command = [*self._command, "write", self._reach]
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=committed)
        return self

    def __exit__(self, *_: object) -> None:
        assert self._process is not None
        self._process.communicate()

    def committed(self) -> set[int]:
        """Return the numbers of the rows whose commit was acknowledged."""
        text = self._file.read_text()
        return {int(line) for line in text[: text.rfind("\n") + 1].splitlines()}

    def more(self) -> None:
        """Wait until more rows are committed, which shows that a primary accepts writes."""
        enough = len(self.committed()) + ROWS_MORE
        wait_until(lambda: len(self.committed()) >= enough, TIMEOUT_S, "no rows are committed")

    def check(self) -> int:
        """Check that no committed row is lost, and return their number."""
        before = self.committed()
        command = [*self._command, "read", self._reach]
        there = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        lost = before - set(map(int, there.split()))
        if lost:
            raise AssertionError(f"{len(lost)} committed rows are lost, such as {min(lost)}")
        return len(before)


def configuration(
    name: str, directory: Path, ports: Sequence[int], hosts: Sequence[str], programs: Path
) -> dict[str, object]:
    """Return a member's configuration as JSON, which is also valid YAML."""
    port, rest_port = ports
    login = {"username": "postgres", "password": "secret"}
    return {
        "scope": "interop",
        "name": name,
        "restapi": {
            "listen": f"127.0.0.1:{rest_port}",
            "connect_address": f"127.0.0.1:{rest_port}",
        },
        "etcd3": {"hosts": list(hosts)},
        "bootstrap": {
            "dcs": {
                # Only a server that has every committed row may become the primary.
                "synchronous_mode": True,
                "ttl": 30,
                "loop_wait": 3,
                "retry_timeout": 10,
                "postgresql": {
                    "use_pg_rewind": True,
                    "parameters": {"fsync": "off", "wal_log_hints": "on"},
                },
            },
            "initdb": [{"encoding": "UTF8"}, {"locale": "C"}],
        },
        "postgresql": {
            "listen": f"127.0.0.1:{port}",
            "connect_address": f"127.0.0.1:{port}",
            "data_dir": str(directory / "data"),
            "pgpass": str(directory / "pgpass"),
            "bin_dir": str(programs),
            "authentication": {
                "superuser": login,
                "replication": {**login, "username": "replicator"},
            },
            "parameters": {"unix_socket_directories": str(directory)},
            "pg_hba": [
                "host all all 127.0.0.1/32 trust",
                "host replication all 127.0.0.1/32 trust",
                "local all all trust",
            ],
        },
    }


def scenario(
    servers: Sequence[Server], store: ClusterProcess, control: Sequence[str], rows: Rows
) -> None:
    """Run all steps; each must end with one primary that has every committed row."""
    first, second = servers

    def settled(what: str, primary: Server | None = None) -> Server:
        def is_settled() -> bool:
            roles = [server.role() for server in servers]
            return sorted(map(str, roles)) == ["primary", "replica"] and (
                primary is None or primary.role() == "primary"
            )

        wait_until(is_settled, TIMEOUT_S, f"{what}: not one primary and one replica", poll_s=0.5)
        rows.more()
        print(f"{what}: {rows.check()} rows", flush=True)
        return next(server for server in servers if server.role() == "primary")

    second.start()
    settled("bootstrap", first)
    wait_until(lambda: is_synchronous(first), TIMEOUT_S, "no synchronous replica", poll_s=0.5)
    step = ["switchover", "--leader", first.name, "--candidate", second.name, "--force", "interop"]
    subprocess.run([*control, *step], check=True, stdin=subprocess.DEVNULL)
    primary = settled("switchover", second)
    for member in store.members:
        member.kill()
        rows.more()
        settled(f"{member.name} of the store killed", primary)
        member.start()
        store.wait_until_healthy()
    wait_until(lambda: is_synchronous(primary), TIMEOUT_S, "no synchronous replica", poll_s=0.5)
    (other,) = (server for server in servers if server is not primary)
    primary.lose()
    wait_until(lambda: other.role() == "primary", TIMEOUT_S, "no failover happened", poll_s=0.5)
    rows.more()
    print(f"the primary killed: {rows.check()} rows", flush=True)
    primary.start()
    settled("the killed one is back", other)


def is_synchronous(primary: Server) -> bool:
    """Whether the replica has everything that the primary acknowledged."""
    with urllib.request.urlopen(
        f"http://127.0.0.1:{primary.rest_port}/cluster", timeout=10
    ) as response:
        return any(member["role"] == "sync_standby" for member in json.load(response)["members"])


def programs_of_postgresql() -> Path | None:
    """Return the directory with all PostgreSQL binaries that Patroni needs."""
    found = shutil.which("postgres")
    places = [Path(found).resolve().parent] if found else []
    places += sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    return next(
        (place for place in places if all((place / name).exists() for name in NEEDED)), None
    )


@contextlib.contextmanager
def running(servers: Sequence[Server]) -> Iterator[None]:
    """Stop the servers when the block exits."""
    try:
        yield
    finally:
        for server in servers:
            if server.process is not None:
                server.lose()


def main() -> int:
    """Report missing dependencies, or run the scenario."""
    programs = programs_of_postgresql()
    if programs is None:
        print("missing: PostgreSQL's server, with pg_rewind (Debian: postgresql)")
        return MISSING
    user = None
    if os.geteuid() == 0:
        names = {entry.pw_name for entry in pwd.getpwall()}
        user = "postgres" if "postgres" in names else "nobody"
    with tempfile.TemporaryDirectory(prefix="kvstore-patroni-") as name:
        directory = Path(name)
        directory.chmod(0o755)
        try:
            environment = Environment(directory / "environment")
            environment.install(*PACKAGES)
        except NoPackages:
            print("missing: a Python with venv, or PyPI")
            return MISSING
        return run(directory, environment, programs, user)


def run(directory: Path, environment: Environment, programs: Path, user: str | None) -> int:
    """Run the scenario, with all dependencies installed."""
    check = [environment.python, "-c", "import patroni, psycopg"]
    if start_as(user, check, directory).wait():
        print(f"missing: a Python that the user {user} may run, as PostgreSQL refuses root")
        return MISSING
    with ClusterProcess(KVSTORED, 3) as store, contextlib.ExitStack() as stack:
        servers = []
        for name in ("first", "second"):
            place = directory / name
            place.mkdir(mode=0o700)
            port, rest_port = free_ports(2)
            file = place / "patroni.yml"
            file.write_text(
                json.dumps(configuration(name, place, (port, rest_port), store.endpoints, programs))
            )
            if user is not None:
                shutil.chown(place, user)
                shutil.chown(file, user)
            command = [environment.python, "-m", "patroni"]
            servers.append(Server(name, place, file, port, rest_port, command, user))
        stack.enter_context(running(servers))
        servers[0].start()
        wait_until(lambda: servers[0].role() == "primary", TIMEOUT_S, "no bootstrap", poll_s=0.5)
        reach = " ".join(
            (
                "host=127.0.0.1,127.0.0.1",
                f"port={','.join(str(server.port) for server in servers)}",
                "user=postgres dbname=postgres connect_timeout=5 target_session_attrs=read-write",
            )
        )
        script = str(Path(__file__).with_name("rows.py"))
        rows = stack.enter_context(Rows([environment.python, script], reach, directory))
        control = [str(environment.programs / "patronictl"), "-c", str(servers[0].configuration)]
        scenario(servers, store, control, rows)
    return 0


if __name__ == "__main__":
    sys.exit(main())

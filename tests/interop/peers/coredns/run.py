"""The scenario of `coredns.sh`: queries CoreDNS for records that are stored in kvstore."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import dns.exception
import dns.resolver

from kvstore.client import prefix
from kvstore.client.sync_client import Client
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

TIMEOUT_S = 60.0
COREFILE = """\
test:{port} {{
    bind 127.0.0.1
    errors
    etcd {{
        endpoint {endpoints}
{options}
    }}
}}
"""


class Names:
    """A DNS client for one CoreDNS."""

    def __init__(self, port: int) -> None:
        self._resolver = dns.resolver.Resolver(configure=False)
        self._resolver.nameservers, self._resolver.port = ["127.0.0.1"], port
        self._resolver.lifetime = self._resolver.timeout = TIMEOUT_S

    def __call__(self, name: str, kind: str = "A") -> list[str]:
        """Return the sorted records for a name; empty if the name does not exist."""
        try:
            return sorted(
                record.to_text() for record in self._resolver.resolve(f"{name}.test.", kind)
            )
        except (dns.resolver.NXDOMAIN, dns.resolver.NoAnswer):
            return []

    def is_responding(self) -> bool:
        """Whether CoreDNS responds; it refuses queries while it is not connected to the store."""
        try:
            self._resolver.resolve("nothing.test.", lifetime=1)
        except dns.resolver.NXDOMAIN:
            return True
        except dns.exception.DNSException:
            return False
        return True


@contextmanager
def coredns(program: str, endpoints: Sequence[str], options: Mapping[str, str]) -> Iterator[Names]:
    """Run CoreDNS with these endpoints as its store."""
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory(prefix="kvstore-coredns-") as directory:
        corefile = Path(directory) / "Corefile"
        lines = "\n".join(f"        {name} {value}" for name, value in options.items())
        text = COREFILE.format(port=port, endpoints=" ".join(endpoints), options=lines)
        corefile.write_text(text)
        process = subprocess.Popen([program, "-conf", str(corefile)], stdout=subprocess.DEVNULL)
        try:
            names = Names(port)
            wait_until(names.is_responding, TIMEOUT_S, "CoreDNS does not respond")
            yield names
        finally:
            process.kill()
            process.wait()


def follow(names: Names, client: Client) -> None:
    """Create, update and delete keys, and check that each query reflects the last write."""

    def put(key: str, **service: object) -> None:
        client.put(f"/skydns/test/{key}", json.dumps(service))

    def expect(name: str, kind: str, *records: str) -> None:
        found = names(name, kind)
        if found != sorted(records):
            raise AssertionError(f"{kind} {name}: {found}, not {sorted(records)}")

    expect("web", "A")
    put("web/1", host="10.0.0.1")
    expect("web", "A", "10.0.0.1")
    put("web/2", host="10.0.0.2")
    put("web/6", host="fd00::6")
    expect("web", "A", "10.0.0.1", "10.0.0.2")
    expect("web", "AAAA", "fd00::6")
    put("web/1", host="10.0.0.3")
    expect("web", "A", "10.0.0.2", "10.0.0.3")
    client.delete("/skydns/test/web/2")
    expect("web", "A", "10.0.0.3")
    put("db/main", host="db.example", port=5432, priority=7, weight=100)
    expect("db", "SRV", "7 100 5432 db.example.")
    put("note", text="told by a key")
    expect("note", "TXT", '"told by a key"')
    with client.lease(60) as lease:
        client.put("/skydns/test/guest", '{"host": "10.0.0.8"}', lease=lease.lease_id)
        expect("guest", "A", "10.0.0.8")
    expect("guest", "A")
    client.delete(prefix("/skydns/test/"))
    for name, kind in (("web", "A"), ("web", "AAAA"), ("db", "SRV"), ("note", "TXT")):
        expect(name, kind)


def add_users(endpoint: str) -> None:
    """Enable authentication, with `root` and a read-only user `dns`."""
    for command in (
        "user add root:all",
        "user grant-role root root",
        "role add names",
        "role grant-permission names --prefix read /skydns/",
        "user add dns:names",
        "user grant-role dns names",
        "auth enable",
    ):
        control = [sys.executable, "-m", "kvstore.cli.control", "--endpoints", endpoint]
        subprocess.run([*control, *command.split()], check=True, stdout=subprocess.DEVNULL)


def main() -> None:
    """Test one cluster in three configurations."""
    (program,) = sys.argv[1:]
    with tempfile.TemporaryDirectory(prefix="kvstore-coredns-") as directory:
        tls = TlsFiles(Path(directory))
        with ClusterProcess(KVSTORED, 3, tls=tls) as store:
            plain = [f"http://{endpoint}" for endpoint in store.endpoints]
            secured = [f"https://{member.secured_endpoint}" for member in store.members]
            options = {"tls": " ".join([*tls.pair("client"), tls.path("ca")])}
            with Client(store.endpoints) as client:
                with coredns(program, plain, {}) as names:
                    follow(names, client)
                    print("names follow their keys", flush=True)
                    client.put("/skydns/test/web", '{"host": "10.0.0.1"}')
                    for member in store.members:
                        member.kill()
                        wait_until(lambda: names("web") == ["10.0.0.1"], TIMEOUT_S, "no response")
                        member.start()
                        store.wait_until_healthy()
                    print("and resolve while any member is down", flush=True)
                    client.delete("/skydns/test/web")
                with coredns(program, secured, options) as names:
                    follow(names, client)
                    print("with TLS", flush=True)
            add_users(store.endpoints[0])
            options["credentials"] = "dns names"
            with (
                Client(store.endpoints, user="root", password="all") as client,
                coredns(program, secured, options) as names,
            ):
                follow(names, client)
                print("with TLS and users", flush=True)


if __name__ == "__main__":
    main()

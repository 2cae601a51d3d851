"""Generates a pod's `/etc/resolv.conf` and `/etc/hosts`. Pure."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at

RESOLV_CONF = "/etc/resolv.conf"
HOSTS = "/etc/hosts"
SERVERS_MAX = 3
"""Resolvers ignore name servers beyond this number."""
_DOTS = "ndots:5"
_HOSTNAME_MAX = 63


@dataclass(frozen=True, slots=True)
class Resolver:
    """The content of a resolv.conf."""

    servers: Sequence[str] = ()
    searches: Sequence[str] = ()
    options: Sequence[str] = ()

    def text(self) -> str:
        """Render the resolv.conf file."""
        lines = [f"nameserver {server}" for server in self.servers[:SERVERS_MAX]]
        if self.searches:
            lines.append(f"search {' '.join(self.searches)}")
        if self.options:
            lines.append(f"options {' '.join(self.options)}")
        return "".join(f"{line}\n" for line in lines)


def read(text: str) -> Resolver:
    """Parse a resolv.conf file."""
    servers: list[str] = []
    searches: list[str] = []
    options: list[str] = []
    for line in text.splitlines():
        word, *rest = line.split() or [""]
        if word == "nameserver" and rest:
            servers.append(rest[0])
        elif word in ("search", "domain"):
            searches = rest
        elif word == "options":
            options += rest
    return Resolver(servers, searches, options)


def resolver_of(
    pod: JsonObject, cluster: str, domain: str, machine: Resolver, *, has_network: bool = False
) -> Resolver | None:
    """Return the pod's resolver configuration; None if it uses the host's file unchanged.

    `cluster` is the address of the cluster DNS server, which serves `domain` and forwards other
    queries. Without cluster DNS, the pod gets the host's configuration plus its `dnsConfig`.
    A pod that `has_network` of its own reaches the host's loopback servers through `cluster`.
    """
    policy = string_at(pod, "spec", "dnsPolicy") or "ClusterFirst"
    is_host = member(pod, "spec", "hostNetwork") is True
    extra = object_at(pod, "spec", "dnsConfig")
    if policy == "None":
        base = Resolver()
    elif not cluster or policy == "Default" or (policy == "ClusterFirst" and is_host):
        base = machine
        if has_network and cluster and any(map(_is_loopback, machine.servers)):
            base = replace(machine, servers=[cluster])
        elif not extra:
            return None
    else:
        namespace = namespace_of(pod)
        ours = [f"{namespace}.svc.{domain}", f"svc.{domain}", domain]
        base = Resolver([cluster], [*ours, *machine.searches], [_DOTS])
    return Resolver(
        _unique([*base.servers, *map(str, list_at(extra, "nameservers"))]),
        _unique([*base.searches, *map(str, list_at(extra, "searches"))]),
        _options(base.options, list_at(extra, "options")),
    )


def hostname_of(pod: JsonObject) -> str:
    """Return the hostname in the pod's spec or else its name, truncated to 63 characters."""
    name = string_at(pod, "spec", "hostnameOverride") or string_at(pod, "spec", "hostname")
    return (name or name_of(pod))[:_HOSTNAME_MAX].rstrip("-.")


def fqdn_of(pod: JsonObject, domain: str) -> str:
    """Return the pod's hostname, with its subdomain if it has one."""
    subdomain = string_at(pod, "spec", "subdomain")
    if not subdomain or string_at(pod, "spec", "hostnameOverride"):
        return hostname_of(pod)
    return f"{hostname_of(pod)}.{subdomain}.{namespace_of(pod)}.svc.{domain}"


def hosts_of(pod: JsonObject, address: str, domain: str, machine: str) -> str:
    """Return a pod's hosts file, with `hostAliases`. With `hostNetwork`, it extends the host's."""
    lines = ["# Kubernetes-managed hosts file (host network).", machine.rstrip("\n")]
    if (node := string_at(pod, "spec", "nodeName")) and node not in machine.split():
        lines.append(f"{address}\t{node}")  # the hostname of a node with its own network
    if member(pod, "spec", "hostNetwork") is not True:
        lines = ["# Kubernetes-managed hosts file.", "127.0.0.1\tlocalhost", "::1\tlocalhost"]
        lines.append("\t".join(_unique([address, fqdn_of(pod, domain), hostname_of(pod)])))
    for alias in list_at(pod, "spec", "hostAliases"):
        names = "\t".join(map(str, list_at(alias, "hostnames")))
        lines.append(f"{string_at(alias, 'ip')}\t{names}")
    return "".join(f"{line}\n" for line in lines)


def _is_loopback(server: str) -> bool:
    return server.startswith("127.") or server == "::1"


def _unique(texts: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(texts))


def _options(base: Sequence[str], more: Sequence[JsonObject]) -> list[str]:
    """Merge resolver options; the pod's override those of the same name."""
    found = {text.partition(":")[0]: text for text in base}
    for option in more:
        name, value = string_at(option, "name"), string_at(option, "value")
        found[name] = f"{name}:{value}" if value else name
    return list(found.values())

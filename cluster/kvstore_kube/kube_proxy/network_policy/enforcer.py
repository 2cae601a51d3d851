"""Keeps a node's NetworkPolicy table in the kernel in sync with the informers."""

import re
from ipaddress import IPv4Address, IPv4Network

from kvstore_kube.informer.controller import Controller
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import NAMESPACES, NETWORK_POLICIES, PODS
from kvstore_kube.informer.store import Change
from kvstore_kube.kube_proxy.network_policy.peers import current_pods, dns_pod, pod_of
from kvstore_kube.kube_proxy.network_policy.ruleset import (
    Ruleset,
    cleanup,
    compiled,
    table_of,
    update,
)
from kvstore_kube.kube_proxy.nftables import run_nft

_CHANGE, _RESYNC = "change", "resync"
_RESYNC_S = 30.0
_NAME = re.compile(r"^\s*(?:chain|set) (\S+) \{", re.MULTILINE)


class PolicyEnforcer(Controller):
    """Enforces policies on the pods in `pod_cidr`. The rules stay when it stops."""

    name = "network-policy"
    workers = 1

    def __init__(
        self, environment: Environment, pod_cidr: IPv4Network, dns: IPv4Address | None
    ) -> None:
        """`dns` is the address of a DNS server that is no pod, but is to be selected like one."""
        super().__init__(environment.clock)
        self._pod_cidr = pod_cidr
        self._dns = [dns_pod(str(dns))] if dns else []
        self._installed: Ruleset | None = None
        """What the kernel has; None if that is unknown."""
        informers = environment.informers
        self._policies = informers.store(NETWORK_POLICIES)
        self._pods = informers.store(PODS)
        self._namespaces = informers.store(NAMESPACES)
        informers.subscribe(PODS, self._pod_changed)
        for resource in (NETWORK_POLICIES, NAMESPACES):
            informers.subscribe(resource, lambda _: self.enqueue(_CHANGE))
        self.enqueue(_RESYNC)

    async def reconcile(self, key: str) -> None:
        """Install the current ruleset. A resync also undoes what others did to the table."""
        if key == _RESYNC:
            self._installed = None
            self.enqueue_after(_RESYNC, _RESYNC_S)
        wanted = Ruleset()
        if policies := self._policies.all():
            pods = [*current_pods(self._pods.all()), *self._dns]
            wanted = compiled(policies, pods, self._namespaces.all(), self._pod_cidr)
        if wanted != self._installed:
            before, self._installed = self._installed, None
            await install(table_of(self._pod_cidr), wanted, before)
            self._installed = wanted

    def _pod_changed(self, change: Change) -> None:
        if len(self._policies) and pod_of(change.old) != pod_of(change.new):
            self.enqueue(_CHANGE)


async def install(table: str, wanted: Ruleset, before: Ruleset | None) -> None:
    """Replace the ruleset `before`, which is None if it is unknown.

    Raises:
        NftError: the table has either the old rules or the new ones.
    """
    await run_nft(update(table, wanted))
    if before is None:
        present = frozenset(_NAME.findall(await run_nft(f"list table ip {table}\n")))
    else:
        present = before.names
    if script := cleanup(table, present - wanted.names):
        await run_nft(script)

"""The privileged data plane: DNAT rules in nftables.

Each update is one `nft -f` transaction, so a packet sees either the old rules or the new ones.
Conntrack keeps established connections on their endpoints. UDP flows never close, so their entries
are deleted when their endpoint is removed.
"""

import asyncio
import logging
import re
from collections.abc import Mapping

from kvstore_kube.kube_proxy import conntrack
from kvstore_kube.kube_proxy.rules import Backend, Frontend, Rule
from kvstore_kube.kube_proxy.ruleset import Ruleset, cleanup, compiled, update

logger = logging.getLogger(__name__)

_NAME = re.compile(r"^\s*(?:chain|set) ((?:service|endpoint|clients)-\w+) \{", re.MULTILINE)
_TRIAL_TABLE = "kvstore-trial"


class NftError(Exception):
    """The `nft` command failed or could not be run."""


async def why_not() -> str:
    """Return why nftables is unusable on this host, or "" if it works.

    The check creates and deletes a sample table in one transaction, so it has no effect.
    """
    backends = (Backend("127.0.0.1", 1),)
    trial, _ = compiled(
        {
            Frontend("127.0.0.1", 1, "TCP"): Rule("trial", backends),
            Frontend("127.0.0.1", 2, "TCP"): Rule("trial", backends, affinity_s=1),
        }
    )
    try:
        await run_nft(update(_TRIAL_TABLE, trial, frozenset()) + _deletion(_TRIAL_TABLE))
    except NftError as error:
        return str(error)
    return ""


class NfTables:
    """Keeps one nftables table in sync with the rules."""

    def __init__(self, table: str, pod_cidr: str = "") -> None:
        self._table = table
        self._pod_cidr = pod_cidr
        self._present: frozenset[str] | None = None
        """The table's chains and sets; None if they must be listed from the kernel."""
        self._udp: Mapping[Frontend, frozenset[Backend]] = {}
        self._logged: frozenset[str] = frozenset()
        """Unsupported rules that have already been logged."""

    async def apply(self, rules: Mapping[Frontend, Rule]) -> list[str]:
        """Install `rules`, and return an error message for each failure."""
        ruleset, impossible = compiled(rules)
        for why in set(impossible) - self._logged:  # log each problem once
            logger.warning("skipping unsupported rule: %s", why)
        self._logged = frozenset(impossible)
        try:
            await self._bring_to(ruleset)
        except NftError as error:
            self._present = None
            return [str(error)]
        udp = {
            frontend: frozenset(rule.backends + rule.own_backends)
            for frontend, rule in rules.items()
            if frontend.protocol == "UDP"
        }
        if udp != self._udp:
            await asyncio.to_thread(conntrack.forget_stale, udp)
            self._udp = udp
        return []

    async def close(self) -> None:
        """Remove the table."""
        await run_nft(f"add table ip {self._table}\n{_deletion(self._table)}")
        self._present = frozenset()

    async def _bring_to(self, ruleset: Ruleset) -> None:
        if self._present is None:
            self._present = await _names_in(self._table)
        await run_nft(update(self._table, ruleset, self._present, self._pod_cidr))
        unused = self._present - ruleset.names
        if unused:
            await run_nft(cleanup(self._table, unused))
        self._present = ruleset.names


def _deletion(table: str) -> str:
    return f"delete table ip {table}\n"


async def _names_in(table: str) -> frozenset[str]:
    """List the table's chains and sets: a previous process's sets still hold session affinity."""
    listed = await run_nft(f"add table ip {table}\nlist table ip {table}\n")
    return frozenset(_NAME.findall(listed))


async def run_nft(script: str) -> str:
    """Run a script as one transaction, and return its output without the sets' elements."""
    try:
        process = await asyncio.create_subprocess_exec(
            "nft",
            "--terse",
            "--file",
            "-",
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
    except OSError as error:
        raise NftError(f"nft cannot be run: {error}") from error
    printed, stderr = await process.communicate(script.encode())
    if process.returncode:
        raise NftError(stderr.decode(errors="replace").partition("\n")[0])
    return printed.decode()

"""The kernel accepts every ruleset for NetworkPolicies, after any other, and keeps no leftovers."""

import asyncio
import re
import subprocess

import pytest

from kvstore_kube.kube_proxy.network_policy.ruleset import Ruleset, cleanup, closed, update
from tests.support.containers.network_policies import NODES, random_cluster
from tests.support.containers.pod_networks import need_nftables

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]
APPLY_EACH = 'for script; do printf %s "$script" | nft -f - || exit; done; nft list ruleset'


@pytest.fixture(autouse=True, scope="module")
def _permitted():
    asyncio.run(need_nftables())


def table_after(*rulesets):
    """Install rulesets in turn in a new network namespace; return the paragraphs of its table."""
    scripts, before = [], Ruleset()
    for ruleset in rulesets:
        scripts += [update("test", ruleset), cleanup("test", before.names - ruleset.names)]
        before = ruleset
    command = ["unshare", "--net", "sh", "-c", APPLY_EACH, "-", *scripts]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return sorted(
        sorted(re.split(r"[\s,{}]+", part)) for part in re.split(r"\n\t(?=\w)", done.stdout)
    )


@pytest.mark.parametrize("seed", range(12))
def test_an_update_leaves_the_same_table_as_a_first_installation(seed):
    old, new = (random_cluster(number).ruleset(NODES[0]) for number in (seed, seed + 1))
    assert table_after(closed(NODES[0]), old, new) == table_after(new)
    assert table_after(new, Ruleset()) == table_after(Ruleset())

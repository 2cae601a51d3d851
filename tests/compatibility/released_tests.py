"""Runs 0.3.0's own tests of its public API, examples and guides against the current code.

They are extracted without the release's packages, so they import the installed ones. Arguments
replace `SELECTED`, and may include options of pytest.
"""

import os
import subprocess
import sys
from collections.abc import Sequence

from tests.compatibility.released import ReleaseMissing, unpack
from tests.support.readme import RELEASES, ROOT

COMMIT = "4b1300a6"
_EXTRACTED = ("tests", "docs", "examples", "README.md", "pyproject.toml")

SELECTED = (
    # The examples, and the snippets of the README and the guides.
    "tests/e2e/test_examples.py",
    "tests/e2e/test_readme.py",
    "tests/e2e/test_simulation_guide.py",
    "tests/e2e/test_operations*.py",
    "tests/e2e/test_migration.py",
    "tests/e2e/kube/test_kubernetes_docs.py",
    "tests/simulation/controllers/test_mistakes.py",
    # The modules and commands of docs/reference/api.md, with the snippets of their guides.
    "tests/unit/check",
    "tests/unit/client",
    "tests/unit/embed",
    "tests/unit/informer",
    "tests/unit/simulation",
    "tests/unit/testing",
    "tests/unit/torchrun",
    "tests/unit/test_former_name.py",
    "tests/e2e/embed",
    "tests/e2e/test_chaos.py",
    "tests/e2e/test_client*.py",
    "tests/e2e/test_ctl*.py",
    "tests/e2e/test_rate_limits.py",
    "tests/e2e/test_testing_*.py",
)

EXCLUDED = {
    "unit/embed/test_diagnoses.py": "imports the internal kvstore.member.repair.requester",
    "unit/testing/test_peer_network.py": "imports the private _socket_inode",
    **dict.fromkeys(
        (
            "unit/client/test_base_connection.py::test_a_write_whose_login_times_out",
            "unit/client/test_base_connection.py::test_a_write_is_sent_after_its_interrupted_login",
        ),
        "counts the RPCs of the internal BaseConnection, which now asks for a ticket first",
    ),
    "unit/client/test_sync_connection.py::test_a_server_that_falls_silent": (
        "expects OutcomeUnknown from a fake server that never responds; without a ticket from it, "
        "the put is not sent, so it is Unavailable"
    ),
    "e2e/test_client_locks.py::test_ctrl_c_in_any_request": "patches the private _connection",
    "e2e/embed/test_cluster.py::test_a_restore_with_the_wrong_scheme": (
        "matches the advice in the message of WrongDirectory, which now names make_cluster_of_one"
    ),
}
"""Files, and prefixes of tests, below `tests`. A test that shows a break does not belong here."""


def main(arguments: Sequence[str]) -> int:
    """Run the tests, and return pytest's exit status."""
    tree = ROOT / "build" / "released" / f"{COMMIT}-tests"
    if not tree.exists():
        try:
            unpack(COMMIT, tree, *_EXTRACTED)
        except ReleaseMissing as why:
            print(f"make upgrade: {why}", file=sys.stderr)
            return 2
    # The current tests run the snippets of earlier releases, which have their commits as IDs.
    options = ["-q", "-k", " and ".join(f"not {release.name}" for release in RELEASES.iterdir())]
    for test, reason in EXCLUDED.items():
        print(f"excluded: {test}: {reason}", flush=True)
        options.append(f"--{'deselect' if '::' in test else 'ignore'}=tests/{test}")
    paths = [path for pattern in SELECTED for path in sorted(tree.glob(pattern))]
    command = [sys.executable, "-m", "pytest", *options, *(arguments or paths)]
    environment = {"KVSTORE_SEARCH": "1", **os.environ}  # so that searches can be repeated
    return subprocess.run(command, cwd=tree, env=environment, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

"""Tests are isolated from the user's own clusters, contexts and environment variables."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore.client.contexts import Contexts
from kvstore.client.settings import PROFILE_DEFAULT
from kvstore.ctl.settings import settings_from
from kvstore.server.config import parser
from kvstore_kube.launcher.own_kubeconfig import default_path

USERS = "users-cluster.invalid:2379"


def test_commands_find_no_user_settings() -> None:
    assert USERS not in settings_from({}).endpoints
    assert "of-the-user" not in Contexts().names()
    assert parser.read([], os.environ).text("name") == "default"
    assert not default_path().exists() or USERS not in default_path().read_text()
    assert not [value for value in os.environ.values() if USERS in value]


@pytest.mark.slow
@pytest.mark.parametrize("has_variables", [False, True])
def test_commands_find_no_settings_even_if_the_user_has_every_kind(
    tmp_path: Path, has_variables: bool
) -> None:
    profile, kubeconfig = tmp_path / PROFILE_DEFAULT, tmp_path / ".kube" / "config"
    for file in (profile, kubeconfig):
        file.parent.mkdir(parents=True)
        file.write_text(json.dumps({"endpoints": USERS}))
    configuration = {"XDG_CONFIG_HOME": str(tmp_path / ".config")}
    Contexts(configuration).add("of-the-user", {"endpoints": USERS})
    variables = configuration | {
        "KVSTORECTL_PROFILE": str(profile),
        "ETCDCTL_ENDPOINTS": USERS,
        "ETCD_NAME": "of-the-user",
        "KUBECONFIG": str(kubeconfig),
        "KUBERNETES_SERVICE_HOST": USERS,
    }
    test = f"{__file__}::{test_commands_find_no_user_settings.__name__}"

    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", test],
        cwd=tmp_path,
        env={**os.environ, "HOME": str(tmp_path), **(variables if has_variables else {})},
        capture_output=True,
        text=True,
        check=False,
    )

    assert done.returncode == 0, done.stdout + done.stderr

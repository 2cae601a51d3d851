"""The precedence and file encodings of kvstorectl's profiles and contexts."""

import codecs
import json
from pathlib import Path

import pytest

from kvstore.ctl.contexts import Contexts
from kvstore.ctl.failure import Stop
from kvstore.ctl.settings import PROFILE_DEFAULT, settings_from

PROFILE = {"endpoints": "https://db1.lan:2379", "cacert": "/home/jürgen/ca.pem"}


def test_endpoints_leave_the_rest_of_a_named_profile_in_force(tmp_path: Path) -> None:
    file = tmp_path / "profile.json"
    file.write_text(json.dumps(PROFILE))
    settings = settings_from(
        {"endpoints": "https://db2.lan:2379"}, {"KVSTORECTL_PROFILE": str(file)}
    )
    assert settings.endpoints == ("https://db2.lan:2379",)
    assert settings.ca_file == PROFILE["cacert"]


def test_the_local_clusters_profile_is_ignored_when_endpoints_are_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / PROFILE_DEFAULT
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps(PROFILE))
    monkeypatch.chdir(tmp_path)
    assert settings_from({}, {}).ca_file == PROFILE["cacert"]
    assert settings_from({"endpoints": "db2.lan:2379"}, {}).ca_file == ""
    assert settings_from({}, {"ETCDCTL_ENDPOINTS": "db2.lan:2379"}).ca_file == ""


@pytest.mark.parametrize(
    "saved",
    [
        codecs.BOM_UTF8 + json.dumps(PROFILE, ensure_ascii=False).encode(),
        json.dumps(PROFILE, ensure_ascii=False, indent=2).replace("\n", "\r\n").encode("utf-16"),
    ],
    ids=["utf-8 with a mark", "utf-16"],
)
def test_profiles_are_read_as_editors_save_them(saved: bytes, tmp_path: Path) -> None:
    file = tmp_path / "profile.json"
    file.write_bytes(saved)
    settings = settings_from({}, {"KVSTORECTL_PROFILE": str(file)})
    assert settings.ca_file == PROFILE["cacert"]


def test_a_context_applies_when_nothing_else_sets_the_endpoints(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    environment = {"XDG_CONFIG_HOME": str(tmp_path / "config")}
    contexts = Contexts(environment)
    contexts.add("prod", PROFILE)
    contexts.add("other", {"endpoints": "db3.lan:2379"})
    assert settings_from({}, environment).endpoints == ("127.0.0.1:2379",)
    contexts.use("prod")
    assert settings_from({}, environment).endpoints == (PROFILE["endpoints"],)
    named = {**environment, "KVSTORECTL_PROFILE": "other"}
    assert settings_from({}, named).endpoints == ("db3.lan:2379",)
    elsewhere = settings_from({"endpoints": "db2.lan:2379"}, environment)
    assert (elsewhere.endpoints, elsewhere.ca_file) == (("db2.lan:2379",), "")
    contexts.remove("prod")
    assert settings_from({}, environment).endpoints == ("127.0.0.1:2379",)


def test_the_local_cluster_takes_precedence_over_the_current_context(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    environment = {"XDG_CONFIG_HOME": str(tmp_path / "config")}
    contexts = Contexts(environment)
    contexts.add("prod", {"endpoints": "db3.lan:2379"})
    contexts.use("prod")
    file = tmp_path / PROFILE_DEFAULT
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps(PROFILE))
    monkeypatch.chdir(tmp_path)
    assert settings_from({}, environment).endpoints == (PROFILE["endpoints"],)


def test_only_its_user_can_read_a_context(tmp_path: Path) -> None:
    contexts = Contexts({"XDG_CONFIG_HOME": str(tmp_path)})
    contexts.add("prod", PROFILE)
    assert contexts.file("prod").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize("name", ["", "../x", "a/b", ".x", "-x", "x\n"])
def test_invalid_context_names_are_rejected(name: str, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="invalid context name"):
        Contexts({"XDG_CONFIG_HOME": str(tmp_path)}).file(name)


def test_a_missing_named_profile_is_an_error(tmp_path: Path) -> None:
    environment = {"XDG_CONFIG_HOME": str(tmp_path), "KVSTORECTL_PROFILE": "nowhere"}
    with pytest.raises(Stop, match="nowhere"):
        settings_from({}, environment)


def test_a_local_clusters_context_is_named_after_its_directory(tmp_path: Path) -> None:
    contexts = Contexts({"XDG_CONFIG_HOME": str(tmp_path / "config")})
    for folder in ("my shop/.kvstore/local", "other"):
        name = contexts.add_local(tmp_path / folder, PROFILE)
        assert contexts.read(name) == PROFILE
    assert contexts.names() == ["local-my-shop", "local-other"]
    contexts.remove_local(tmp_path / "elsewhere/other", {"endpoints": "another:2379"})
    contexts.remove_local(tmp_path / "my shop/.kvstore/local", PROFILE)
    assert contexts.names() == ["local-other"]


def test_without_a_config_directory_no_context_is_added(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert Contexts({"XDG_CONFIG_HOME": str(tmp_path / "file")}).add_local(tmp_path, PROFILE) == ""

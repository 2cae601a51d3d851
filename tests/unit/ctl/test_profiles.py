"""The precedence and file encodings of kvstorectl's profiles and contexts."""

import codecs
import json
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from kvstore.cli.shell import shell
from kvstore.cli.top import top
from kvstore.cli.ui import ui
from kvstore.client.contexts import Contexts
from kvstore.client.settings import PROFILE_DEFAULT
from kvstore.ctl.commands import run
from kvstore.ctl.failure import Stop
from kvstore.ctl.settings import settings_from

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


def profile_of(folder: Path, content: object) -> dict[str, str]:
    """Save a profile, and return the environment that names it."""
    (folder / "profile.json").write_text(json.dumps(content))
    return {"KVSTORECTL_PROFILE": str(folder / "profile.json")}


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ({"endpoints": []}, '"endpoints" must be a string, or a list'),
        ({"endpoints": ["db:1", None]}, '"endpoints" must be a string, or a list'),
        ({"user": ["ann"]}, '"user" must be a string'),
        ({"password": True}, '"password" must be a string'),
        ({"insecure-transport": "never"}, '"insecure-transport" must be true or false'),
        ({"dial-timeout": 5}, 'invalid duration "5"'),
        (["endpoints"], "must be a JSON object"),
    ],
)
def test_an_invalid_profile_is_refused_with_its_name_and_the_reason(
    content: object, reason: str, tmp_path: Path
) -> None:
    with pytest.raises(Stop, match=reason) as refusal:
        settings_from({}, profile_of(tmp_path, content))
    assert "profile.json" in refusal.value.message


@pytest.mark.parametrize(
    ("content", "warning"),
    [
        ({"endpoint": "db:1"}, 'key "endpoint", which is ignored; did you mean "endpoints"'),
        ({"username": "ann"}, 'did you mean "user"'),
        ({"ETCDCTL_DIAL_TIMEOUT": "1s"}, 'did you mean "dial-timeout"'),
        ({"zzz": None}, "the keys are: endpoints, "),
    ],
)
def test_an_unknown_key_is_ignored_with_one_warning(
    content: dict[str, object], warning: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    environment = profile_of(tmp_path, content | {"endpoints": "db:2"})
    for _ in range(2):
        assert settings_from({}, environment).endpoints == ("db:2",)
    (message,) = caplog.messages
    assert warning in message
    assert "profile.json" in message


def test_a_profile_takes_lists_nulls_numbers_and_booleans(tmp_path: Path) -> None:
    content = {
        "endpoints": ["db1:1", "db2:2"],
        "cacert": None,
        "user": "ann",
        "password": 1234,
        "insecure-transport": False,
        "insecure-skip-tls-verify": "true",
    }
    found = settings_from({}, profile_of(tmp_path, content))
    assert (found.endpoints, found.ca_file, found.password) == (("db1:1", "db2:2"), "", "1234")
    assert found.is_tls
    assert found.skips_verification


def test_a_context_with_every_key_that_a_release_saved_loads(tmp_path: Path) -> None:
    durations = ("dial-timeout", "command-timeout", "keepalive-time", "keepalive-timeout")
    texts = ("cacert", "cert", "key", "user", "password", "auth-jwt-token", "discovery-srv-name")
    content = {
        **dict.fromkeys(durations, "3s"),
        **dict.fromkeys(texts, "x"),
        **dict.fromkeys(("max-request-bytes", "max-recv-bytes"), "9"),
        "endpoints": "db:1",
        "discovery-srv": "",
        "write-out": "json",
    }
    assert settings_from({}, profile_of(tmp_path, content)).endpoints == ("db:1",)


@pytest.fixture
def contexts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Contexts:
    """The contexts `prod`, which is current, and `lab`, in an empty working directory."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.chdir(tmp_path)
    found = Contexts()
    found.add("prod", {"endpoints": "prod:1", "user": "ann"})
    found.add("lab", {"endpoints": "lab:1"})
    found.use("prod")
    return found


@pytest.fixture
def project(contexts: Contexts, tmp_path: Path) -> Path:
    """A directory with a local cluster, and the subdirectory `src`."""
    folder = tmp_path / "shop"
    (folder / "src").mkdir(parents=True)
    file = folder / PROFILE_DEFAULT
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"endpoints": "local:1"}))
    contexts.add_local(file.parent, {"endpoints": "local:1"})
    return folder


@pytest.mark.usefixtures("contexts")
def test_a_context_keeps_every_flag() -> None:
    line = (
        "--endpoints db:1 --insecure-transport=false --insecure-skip-tls-verify --hex "
        "--user ann:secret --command-timeout 9s"
    )
    assert run(["context", "add", "all", *line.split()]) == 0
    assert run(["context", "add", "copy", "--context", "all", "--endpoints", "other:1"]) == 0
    for name, endpoint in (("all", "db:1"), ("copy", "other:1")):
        found = settings_from({"context": name})
        assert (found.endpoints, found.command_timeout_s) == ((endpoint,), 9.0)
        assert (found.is_tls, found.skips_verification, found.is_hex) == (True, True, True)
        assert (found.user, found.password) == ("ann", "secret")


def test_new_endpoints_replace_the_discovery_domain_of_a_copied_context(contexts: Contexts) -> None:
    contexts.add("prod", {"discovery-srv": "prod.example", "user": "ann"})
    assert run(["context", "add", "test", "--context", "prod", "--endpoints", "test:1"]) == 0
    assert contexts.read("test") == {"endpoints": "test:1", "user": "ann"}


@pytest.mark.parametrize(
    "line", ["--endpoints db:1 --dial-timeout soon", "--endpoints ftp://db", "--user ann"]
)
def test_an_invalid_context_is_not_saved(line: str, contexts: Contexts) -> None:
    assert run(["context", "add", "bad", *line.split()]) != 0
    assert "bad" not in contexts.names()


@pytest.mark.usefixtures("contexts")
def test_the_context_flag_overrides_variables_which_fill_its_gaps(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "staging:1")
    monkeypatch.setenv("ETCDCTL_DISCOVERY_SRV", "staging.invalid")
    monkeypatch.setenv("ETCDCTL_PASSWORD", "secret")
    monkeypatch.setenv("KVSTORECTL_CONTEXT", "lab")
    found = settings_from({"context": "prod"})
    assert (found.endpoints, found.user, found.password) == (("prod:1",), "ann", "secret")
    assert settings_from({"context": "prod", "endpoints": "db:1"}).endpoints == ("db:1",)


def test_the_context_variable_overrides_every_other_profile(
    project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(project)
    monkeypatch.setenv("KVSTORECTL_PROFILE", "prod")
    monkeypatch.setenv("KVSTORECTL_CONTEXT", "lab")
    assert settings_from({}).endpoints == ("lab:1",)


@pytest.mark.usefixtures("contexts")
@pytest.mark.parametrize(
    ("name", "reason"), [("prd", "available: lab, prod"), ("../x", "no context"), ("", "empty")]
)
def test_an_unknown_context_never_falls_back_to_another_cluster(name: str, reason: str) -> None:
    with pytest.raises(Stop, match=reason):
        settings_from({"context": name})


def test_the_list_marks_the_context_that_is_used_here_and_says_why(
    project: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def listed(folder: Path) -> tuple[list[str], str]:
        monkeypatch.chdir(folder)
        assert run(["context", "ls"]) == 0
        out, err = capsys.readouterr()
        return [line.split()[1] for line in out.splitlines() if line.startswith("*")], err

    assert listed(project.parent) == (["prod"], "")
    marked, why = listed(project)
    assert marked == ["local-shop"]
    assert "local:1 (from the local cluster of this directory), instead of the current" in why
    marked, why = listed(project / "src")
    assert marked == ["prod"]
    assert f'using the context "prod", not the local cluster of {project}' in why
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "staging:1")
    marked, why = listed(project)
    assert marked == []
    assert "staging:1 (from ETCDCTL_ENDPOINTS)" in why


def test_at_a_terminal_a_command_says_that_the_directory_chose_its_cluster(
    contexts: Contexts,
    project: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def note(folder: Path, **flags: str) -> str:
        monkeypatch.chdir(folder)
        settings_from(flags)
        return capsys.readouterr().err

    assert note(project / "src") == "", "scripts see etcdctl's output"
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    assert note(project.parent) == note(project / "src", context="prod") == ""
    assert 'using the context "prod", not the local cluster' in note(project / "src")
    assert 'not the current context "prod"' in note(project)
    contexts.use("local-shop")
    assert note(project) == note(project / "src") == ""


@pytest.mark.usefixtures("contexts")
def test_show_names_the_origin_of_each_setting_and_hides_secrets(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("ETCDCTL_USER", "bob:secret")
    assert run(["context", "show", "--auth-jwt-token", "secret"]) == 0
    assert [line.split("\t") for line in capsys.readouterr().out.splitlines()] == [
        ["endpoints", "prod:1", 'the current context "prod"'],
        ["user", "bob:(hidden)", "ETCDCTL_USER"],
        ["auth-jwt-token", "(hidden)", "--auth-jwt-token"],
    ]


def test_verification_can_be_skipped_for_an_https_endpoint_without_tls_files() -> None:
    tls = settings_from({"endpoints": "https://db:1", "insecure-skip-tls-verify": True}, {}).tls()
    assert tls is not None
    assert not tls.verifies


@pytest.mark.usefixtures("contexts")
@pytest.mark.parametrize("command", [top, shell, ui], ids=lambda command: command.name)
@pytest.mark.parametrize(("name", "reason"), [("prd", "available: lab, prod"), ("", "is empty")])
def test_the_other_commands_that_connect_take_a_context(
    command: click.Command, name: str, reason: str
) -> None:
    result = CliRunner().invoke(command, ["--context", name])
    assert result.exit_code != 0
    assert reason in result.output


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("context add a --endpoints unix:/nonexistent", "set HOME or XDG_CONFIG_HOME"),
        ("context use", "set HOME or XDG_CONFIG_HOME"),
        ("context use a", "available: none"),
    ],
)
def test_a_user_without_a_home_directory_has_no_contexts(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], line: str, why: str
) -> None:
    for variable in ("HOME", "XDG_CONFIG_HOME"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setattr("pwd.getpwuid", {}.__getitem__)
    assert run(line.split()) != 0
    assert why in capfd.readouterr().err

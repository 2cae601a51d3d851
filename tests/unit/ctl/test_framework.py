"""Flag placement and usage errors on kvstorectl's command line."""

import click
import pytest

from kvstore.ctl.commands import root, run
from kvstore.ctl.commands.locks import lock
from kvstore.ctl.settings import settings_from


def dispatched(words: list[str]) -> list[str]:
    """Return the arguments that the root group dispatches, starting with the command's name."""
    with root.make_context("kvstorectl", words) as context:
        return [*context._protected_args, *context.args]


@pytest.mark.parametrize(
    ("given", "read"),
    [
        ("get a -w json", "get a -w json"),
        ("--endpoints=x get a", "get --endpoints=x a"),
        ("--endpoints x --hex get a", "get --endpoints x --hex a"),
        # A flag that only the command knows, as etcd's own tests write it.
        ("--consistency s get a", "get --consistency s a"),
        ("-w json member list", "member -w json list"),
        ("put -- -a -b", "put -- -a -b"),
    ],
)
def test_flags_before_the_command_are_passed_to_it(given: str, read: str) -> None:
    assert dispatched(given.split()) == read.split()


def test_every_command_takes_the_global_flags() -> None:
    def check(command: click.Command) -> None:
        assert {option for each in command.params for option in each.opts} >= {"--endpoints"}
        if isinstance(command, click.Group):
            for name in command.list_commands(click.Context(command)):
                found = command.get_command(click.Context(command), name)
                assert found is not None
                check(found)

    check(root)


def test_flags_alone_show_the_help(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--endpoints", "x"]) == 0
    assert "Keys and values:" in capsys.readouterr().out


def test_help_is_a_command_too(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["user", "add", "--help"]) == 0
    wanted = capsys.readouterr().out
    assert "user add" in wanted
    assert run(["help", "user", "add"]) == 0
    assert capsys.readouterr().out == wanted


def test_the_cluster_flag_may_precede_an_endpoint_subcommand() -> None:
    with click.Context(root) as context:
        endpoint = root.get_command(context, "endpoint")
    assert isinstance(endpoint, click.Group)
    with endpoint.make_context("endpoint", ["--cluster", "health"]) as context:
        assert [*context._protected_args, *context.args] == ["health", "--cluster"]


@pytest.mark.parametrize(
    ("line", "ttl", "words"),
    [
        ("job", 10, "job"),
        ("--ttl 5 job", 5, "job"),
        ("job --ttl 5", 5, "job"),
        ("job --ttl=5 -- run --ttl 7 -x", 5, "job run --ttl 7 -x"),
        ("-w json job run --ttl 7 -x", 10, "job run --ttl 7 -x"),
        ("job -- run -- all", 10, "job run -- all"),
        ("-- -job run -x", 10, "-job run -x"),
    ],
)
def test_flags_of_lock_may_follow_the_name_and_those_of_its_command_are_left_alone(
    line: str, ttl: int, words: str
) -> None:
    parameters = lock.make_context("lock", line.split()).params
    assert (parameters["ttl"], " ".join(parameters["words"])) == (ttl, words)


def test_repeated_endpoints_flags_accumulate() -> None:
    line = ["--endpoints", "a:1", "get", "k", "--endpoints=b:1,c:1"]
    with root.make_context("kvstorectl", line) as context:
        name, command, rest = root.resolve_command(
            context, [*context._protected_args, *context.args]
        )
        assert command is not None
        command.make_context(name, rest, parent=context)
        assert settings_from(context.obj, {}).endpoints == ("a:1", "b:1", "c:1")


@pytest.mark.parametrize("group", ["user", "member", "endpoint"])
def test_an_unknown_subcommand_shows_the_groups_help(
    group: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run([group, "--help"]) == 0
    wanted = capsys.readouterr().out
    assert run([group, "bogus", "--flag", "word"]) == 0
    out, err = capsys.readouterr()
    assert out == wanted
    assert err == f'unknown command "bogus" for "kvstorectl {group}"\n'


@pytest.mark.parametrize(
    ("line", "error_message", "meant", "path"),
    [
        ("gett a", 'unknown command "gett" for "kvstorectl"', "get", ""),
        ("bogus", 'unknown command "bogus" for "kvstorectl"', None, ""),
        ("get a --prefx", "unknown flag: --prefx", "--prefix", " get"),
        ("put -z a", "unknown shorthand flag: 'z' in -z", None, " put"),
        ("get a --limit", "flag needs an argument: --limit", None, " get"),
        (
            "lock a --ttl x",
            'invalid argument "x" for "--ttl" flag: strconv.ParseInt: parsing "x": invalid syntax',
            None,
            " lock",
        ),
    ],
)
def test_a_typo_is_reported_with_a_suggestion(
    line: str, error_message: str, meant: str | None, path: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(line.split()) == 1
    suggestion = ["", "Did you mean this?", f"\t{meant}", ""] if meant else []
    assert capsys.readouterr().err.splitlines() == [
        f"Error: {error_message}",
        *suggestion,
        f"Run 'kvstorectl{path} --help' for usage.",
    ]


@pytest.mark.parametrize("line", ["-w json", "-w=json", "-wjson", "--write-out json"])
def test_a_short_flag_takes_its_value_in_every_form(line: str) -> None:
    with root.make_context("kvstorectl", ["get", "a"]) as context:
        get = root.get_command(context, "get")
        assert get is not None
        get.make_context("get", ["a", *line.split()], parent=context)
        assert settings_from(context.obj, {}).write_out == "json"

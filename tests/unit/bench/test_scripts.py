"""Each script is a command of `python -m bench`, and also runs under its former module name."""

import runpy
import sys

import pytest
from click.testing import CliRunner

from bench import ROOT, SCRIPTS
from bench.__main__ import main


def test_the_help_and_the_readme_list_every_command():
    listed, readme = CliRunner().invoke(main, ["--help"]).output, ROOT / "bench" / "README.md"
    assert main.commands.keys() >= {*SCRIPTS, "production", "page", "publish"}
    for name in main.commands:
        assert f"\n  {name} " in listed
        assert f"`{name}`" in readme.read_text()


@pytest.mark.slow
@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_prints_its_help_under_both_names(name, monkeypatch, capsys):
    monkeypatch.setattr(main, "callback", None)  # it installs signal handlers
    result = CliRunner().invoke(main, [name, "--help"])
    assert result.exit_code == 0
    assert f"python -m bench {name}" in result.output

    monkeypatch.setattr(sys, "argv", ["bench", "--help"])
    with pytest.raises(SystemExit, match="0"):
        runpy.run_module(f"bench.{name.replace('-', '_')}", run_name="__main__")
    assert f"python -m bench {name}" in capsys.readouterr().out

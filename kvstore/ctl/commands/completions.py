"""The `completion` command. click supports PowerShell only since 8.5, so it is added here."""

import os

import click
from click.shell_completion import (
    CompletionItem,
    ShellComplete,
    add_completion_class,
    get_completion_class,
)

from kvstore.ctl.framework import GoCommand
from kvstore.ctl.session import write

SHELLS = ("bash", "zsh", "fish", "powershell")
_POWERSHELL = """\
Register-ArgumentCompleter -Native -CommandName %(prog_name)s -ScriptBlock {
    param($word, $line, $position)
    $env:%(complete_var)s = "powershell_complete"
    $env:COMP_WORDS = $line.ToString()
    $env:COMP_CWORD = $word
    %(prog_name)s | ForEach-Object {
        [System.Management.Automation.CompletionResult]::new($_, $_, "ParameterValue", $_)
    }
    Remove-Item Env:%(complete_var)s, Env:COMP_WORDS, Env:COMP_CWORD
}
"""


class PowerShellComplete(ShellComplete):
    """Completion for PowerShell, which reads one candidate per line."""

    name = "powershell"
    source_template = _POWERSHELL

    def get_completion_args(self) -> tuple[list[str], str]:
        """Return the preceding arguments and the incomplete word."""
        words = os.environ["COMP_WORDS"].split()
        begun = os.environ.get("COMP_CWORD", "")
        return words[1:-1] if begun and words[-1] == begun else words[1:], begun

    def format_completion(self, item: CompletionItem) -> str:
        """Format one candidate."""
        return str(item.value)


if get_completion_class(PowerShellComplete.name) is None:
    add_completion_class(PowerShellComplete)


@click.command(
    cls=GoCommand,
    help="Print a shell completion script (bash, zsh, fish, powershell)",
    epilog="completion bash > /etc/bash_completion.d/kvstorectl",
)
@click.argument("words", nargs=-1, metavar="[bash|zsh|fish|powershell]")
@click.pass_context
def completion(context: click.Context, words: tuple[str, ...]) -> None:
    if len(words) != 1:
        raise click.UsageError(f"accepts 1 arg(s), received {len(words)}")
    if words[0] not in SHELLS:
        raise click.UsageError(f'invalid argument "{words[0]}" for "kvstorectl completion"')
    root = context.find_root()
    assert root.info_name is not None
    variable = f"_{root.info_name}_COMPLETE".replace("-", "_").upper()
    kind = get_completion_class(words[0])
    assert kind is not None
    # Avoid `source()`, which runs bash to check its version.
    shell = kind(root.command, {}, root.info_name, variable)
    write(shell.source_template % shell.source_vars())

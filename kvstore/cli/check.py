"""`kvstore check`: checks a recorded history for consistency, and draws its timeline."""

from io import StringIO
from pathlib import Path

import click

from kvstore.base.clock import SystemClock
from kvstore.base.saved_text import NotText, text_of
from kvstore.check import CHECKS, Budget, MalformedHistory, Verdict, read_history, timeline
from kvstore.check import check as check_history
from kvstore.check.history import History
from kvstore.check.jepsen import read_jepsen

EXIT_CODES = {Verdict.HOLDS: 0, Verdict.VIOLATED: 1, Verdict.UNKNOWN: 3}
"""click uses exit code 2, for usage errors and unreadable files."""
EXIT_EMPTY_HISTORY = 4


@click.command(
    epilog="Exit codes: 0 consistent, 1 violation found, 2 unreadable file, 3 inconclusive, 4 "
    "empty history. Example: `kvstore check history.jsonl --html out.html`"
)
@click.argument("path", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option(
    "--model",
    "models",
    multiple=True,
    type=click.Choice(sorted(CHECKS)),
    help="Check only this model; repeatable (default: all that apply to the history).",
)
@click.option(
    "--html",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the timeline to this self-contained HTML file.",
)
@click.option(
    "--seconds",
    type=click.FloatRange(min=0, min_open=True),
    default=60.0,
    show_default=True,
    help="Time limit for a search, after which the result is inconclusive.",
)
@click.pass_context
def check(
    context: click.Context,
    path: Path,
    models: tuple[str, ...],
    html: Path | None,
    seconds: float,
) -> None:
    """Check the recorded history in PATH for consistency violations.

    PATH holds JSON lines, or a Jepsen history if its name ends in .edn.
    """
    if html is not None and not html.parent.is_dir():  # fail before the long search
        raise click.UsageError(f"--html {html}: there is no folder {html.parent}")
    budget = Budget(steps=1 << 62, seconds=seconds, clock=SystemClock())
    try:
        history = _read(path)
        report = check_history(history, models=models, budget=budget)
    except (MalformedHistory, NotText) as problem:
        raise click.UsageError(f"{path}: {problem}") from problem
    if not history.operations and not history.watches:
        click.echo(f"{path} has no operations and no watches: nothing was checked", err=True)
        context.exit(EXIT_EMPTY_HISTORY)
    click.echo(report.text, nl=False)
    if html is not None:
        html.write_text(timeline(report), encoding="utf-8")
        click.echo(f"timeline: {html}")
    context.exit(EXIT_CODES[report.verdict])


def _read(path: Path) -> History:
    text = text_of(path.read_bytes())
    return read_jepsen(text) if path.suffix.lower() == ".edn" else read_history(StringIO(text))

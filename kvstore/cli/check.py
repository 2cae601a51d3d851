"""`kvstore check`: checks a recorded history for consistency, and draws its timeline."""

import sys
import traceback
from importlib import import_module
from pathlib import Path
from runpy import run_path

import click

from kvstore.base.clock import SystemClock
from kvstore.base.saved_text import NotText, text_of
from kvstore.check import CHECKS, Budget, MalformedHistory, Model, ModelError, Verdict, timeline
from kvstore.check import check as check_history
from kvstore.check.formats import FORMATS, parse_history

EXIT_CODES = {Verdict.HOLDS: 0, Verdict.VIOLATED: 1, Verdict.UNKNOWN: 3}
"""click uses exit code 2, for usage errors and unreadable files."""
EXIT_EMPTY_HISTORY = 4


@click.command(
    epilog="Exit codes: 0 consistent, 1 violation found, 2 unreadable file or failing model, "
    "3 inconclusive, 4 no operation succeeded. "
    "Example: `kvstore check history.jsonl --html out.html`"
)
@click.argument("path", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option(
    "--model",
    "models",
    multiple=True,
    metavar="NAME",
    help=f"Check only this model; repeatable. One of {', '.join(sorted(CHECKS))}, or your own as "
    "MODULE:NAME or FILE.py:NAME (default: all built-in ones that apply to the history).",
)
@click.option(
    "--format",
    "file_format",
    type=click.Choice(["auto", *FORMATS]),
    default="auto",
    show_default=True,
    help="The format of PATH; auto recognizes it by the content.",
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
@click.option(
    "--allow-empty",
    is_flag=True,
    help="Pass a history in which no operation succeeded, as Knossos does, with a warning.",
)
def check(  # noqa: PLR0913 - one for each option
    *,
    path: Path,
    models: tuple[str, ...],
    file_format: str,
    html: Path | None,
    seconds: float,
    allow_empty: bool,
) -> None:
    """Check the recorded history in PATH for consistency violations.

    PATH holds JSON lines, or a history of Jepsen, Knossos or Elle as EDN, JSON or a log.

    For a running cluster, `kvstore verify` tests consistency, and `kvstorectl check` performance.
    """
    if html is not None and not html.parent.is_dir():  # fail before the long search
        raise click.UsageError(f"--html {html}: there is no folder {html.parent}")
    context = click.get_current_context()
    own = [name for name in models if name not in CHECKS]
    if len(own) > 1:
        raise click.UsageError(f"--model: give at most one model of your own, not {own}")
    try:
        model = _load_model(own[0]) if own else None
        history = parse_history(text_of(path.read_bytes()), file_format)
        budget = Budget(steps=1 << 62, seconds=seconds, clock=SystemClock())
        built_in = [name for name in models if name in CHECKS]
        report = check_history(history, models=built_in, model=model, budget=budget)
    except (MalformedHistory, NotText) as problem:
        raise click.UsageError(f"{path}: {problem}") from problem
    except ModelError as problem:
        if problem.__cause__ is not None:
            click.echo("".join(traceback.format_exception(problem.__cause__)), err=True, nl=False)
        raise click.UsageError(str(problem)) from problem
    if not history.has_evidence:
        why = "no successful operation" if history.operations else "no operations and no watches"
        click.echo(f"{path} has {why}: nothing was checked", err=True)
        context.exit(0 if allow_empty else EXIT_EMPTY_HISTORY)
    click.echo(report.text, nl=False)
    if html is not None:
        html.write_text(timeline(report), encoding="utf-8")
        click.echo(f"timeline: {html}")
    context.exit(EXIT_CODES[report.verdict])


def _load_model(reference: str) -> Model[object]:
    """Import a `Model`, or a class or function that returns one when called without arguments."""
    source, _, name = reference.rpartition(":")
    if not source or not name:
        raise ModelError(
            f"--model {reference}: expected one of {', '.join(sorted(CHECKS))}, or MODULE:NAME"
        )
    is_file = source.endswith(".py")
    sys.path.insert(0, str(Path(source).resolve().parent if is_file else Path.cwd()))
    try:
        named = (run_path(source) if is_file else vars(import_module(source))).get(name)
        model = named() if callable(named) and not isinstance(named, Model) else named
    except Exception as error:  # the user's code; exit code 1 would mean a violation
        raise ModelError(f"--model {reference} cannot be loaded: {error}") from error
    if named is None:
        raise ModelError(f"--model {reference}: {source} has no {name!r}")
    if not isinstance(model, Model):
        raise ModelError(f"--model {reference}: {model!r} is not a kvstore.check.Model")
    return model

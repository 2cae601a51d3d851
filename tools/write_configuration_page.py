"""Generate the tables of the configuration page from the server's flag definitions."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from kvstore.server.config.file import GROUPS as FILE_GROUPS
from kvstore.server.config.flags import GROUPS, Flag, Use

PAGE = Path(__file__).resolve().parent.parent / "docs/reference/configuration.md"
_BEGIN = "<!-- written by tools/write_configuration_page.py -->\n"
_HEAD = "| flag | default | what it does |\n|---|---|---|\n"
_TLS = {"client-transport-security": "", "peer-transport-security": "peer-"}
_IN_TLS = (
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "client-cert-auth",
    "trusted-ca-file",
    "auto-tls",
    "skip-client-san-verification",
)


def tables() -> str:
    """Return the generated part of the page."""
    return "".join(f"\n## {title}\n\n{_table(flags)}" for title, flags in GROUPS.items())


def _table(flags: tuple[Flag, ...]) -> str:
    if flags[0].use is not Use.USED:
        return _names(flags) + "\n"
    older = [flag for flag in flags if flag.name.startswith("experimental-")]
    rows = "".join(_row(flag) for flag in flags if flag not in older)
    return _HEAD + rows + (f"\nOlder flags of feature gates: {_names(older)}.\n" if older else "")


def _names(flags: Sequence[Flag]) -> str:
    return ", ".join(f"`{flag.name}`" for flag in flags)


def _row(flag: Flag) -> str:
    in_group = "".join(f"<br>`{name}`" for name in _names_in_groups(flag))
    default = f"`{flag.default}`" if flag.default else ""
    help_text = flag.help.replace("<", "\\<").replace("|", "\\|")
    return f"| `--{flag.name}`{in_group} | {default} | {help_text} |\n"


def _names_in_groups(flag: Flag) -> Iterator[str]:
    """Yield a flag's nested names in the configuration file."""
    for group, prefix in _TLS.items():
        for name in _IN_TLS:
            if prefix + name == flag.name:
                yield f"{group}.{name}"
    for group, names in FILE_GROUPS.items():
        own = [name for name, target in names.items() if target == flag.name]
        if own:
            yield f"{group}.{own[0]}"


def page(text: str) -> str:
    """Return the page with up-to-date tables."""
    introduction, begin, _ = text.partition(_BEGIN)
    assert begin, f"{PAGE} lacks the marker line for its tables"
    return introduction + begin + tables()


if __name__ == "__main__":
    PAGE.write_text(page(PAGE.read_text()))

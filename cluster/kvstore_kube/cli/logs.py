"""The log format of the Kubernetes components: lines of text on standard error."""

import logging

from kvstore.base.log_fields import fields_of


class LineWithFields(logging.Formatter):
    """Lines such as `2026-01-31 12:00:00,000 WARNING kubelet a pod failed pod=web reason="..."`."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s %(message)s")

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - the library's name
        """Return the line without a traceback: the message, then what `extra` adds to it."""
        said = {str(argument) for argument in record.args or ()}
        fields = (
            f"{name}={_quoted(str(value))}"
            for name, value in fields_of(record).items()
            if str(value) not in said
        )
        line = super().formatMessage(record).replace("\n", r"\n").replace("\r", r"\r")
        return " ".join((line, *fields))


def log_to_standard_error() -> None:
    """Send this process's log records of level INFO and above to stderr."""
    handler = logging.StreamHandler()
    handler.setFormatter(LineWithFields())
    logging.basicConfig(level=logging.INFO, handlers=[handler])


def _quoted(value: str) -> str:
    """Quote and escape a value if necessary, so that user input cannot forge log lines."""
    if value and value.isprintable() and not any(character in value for character in ' "='):
        return value
    escaped = value.encode("unicode_escape").decode("ascii").replace('"', r"\"")
    return f'"{escaped}"'

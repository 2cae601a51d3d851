"""Semantic versions, with the messages of github.com/blang/semver."""

import re
from dataclasses import dataclass
from operator import attrgetter

from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import comparisons, scan, succeeds
from kvstore_kube.kube_api.cel.overloads import function, method
from kvstore_kube.kube_api.cel.values import UINT_MAX, Extension
from kvstore_kube.kube_api.objects import quoted

_NUMBERS = ("major", "minor", "patch")
_DIGITS = re.compile(r"[0-9]*")
_IDENTIFIER = re.compile(r"[-0-9A-Za-z]*")


@dataclass(frozen=True, slots=True, order=True)
class Version(Extension):
    """A version without its build metadata. The fields are in the order of precedence."""

    TYPE = types.SEMVER
    major: int
    minor: int
    patch: int
    is_release: bool
    prerelease: str
    """The identifiers, encoded so that they sort as text."""

    @property
    def length(self) -> int:
        """The length of the prerelease."""
        return len(self.prerelease)


def _number(text: str, what: str) -> int:
    if len(text) > 1 and text[0] == "0":
        raise EvaluationError(f"{what} must not contain leading zeroes {quoted(text)}")
    if not text or int(text[:21]) > UINT_MAX:
        why = "value out of range" if text else "invalid syntax"
        raise EvaluationError(f"strconv.ParseUint: parsing {quoted(text)}: {why}")
    return int(text)


def _check_characters(text: str, allowed: re.Pattern[str], what: str) -> None:
    if not allowed.fullmatch(text):
        raise EvaluationError(f"Invalid character(s) found in {what} {quoted(text)}")


def _identifier(text: str) -> str:
    """Encode an identifier: numbers sort by value, and before words."""
    if not text:
        raise EvaluationError("Prerelease is empty")
    _check_characters(text, _IDENTIFIER, "prerelease")
    return f"\0{_number(text, 'Numeric PreRelease version'):020}" if text.isdigit() else f"\1{text}"


def parse_version(text: str) -> Version:
    """Return `semver(text)`.

    Raises:
        EvaluationError: it is malformed.
    """
    spend(20 + 4 * len(text))
    parts = text.split(".", 2)
    if len(parts) < len(_NUMBERS):
        why = "No Major.Minor.Patch elements found" if text else "Version string empty"
        raise EvaluationError(why)
    rest, plus, build = parts[2].partition("+")
    parts[2], dash, prerelease = rest.partition("-")
    numbers = []
    for name, part in zip(_NUMBERS, parts, strict=True):
        _check_characters(part, _DIGITS, f"{name} number")
        numbers.append(_number(part, f"{name.title()} number"))
    identifiers = "".join(map(_identifier, prerelease.split("."))) if dash else ""
    for identifier in build.split(".") if plus else ():
        if not identifier:
            raise EvaluationError("Build meta data is empty")
        _check_characters(identifier, _IDENTIFIER, "build meta data")
    return Version(numbers[0], numbers[1], numbers[2], not dash, identifiers)


def _normalized(text: str) -> str:
    """Remove a leading `v` and leading zeros, and add missing numbers."""
    parts = text.removeprefix("v").split(".", 2)
    parts = [re.sub(r"^0*(?=[0-9])|^(?=[^0-9].)", _zero, part, count=1) for part in parts]
    if len(parts) < len(_NUMBERS) and re.search(r"[+-]", parts[-1]):
        raise EvaluationError("short version cannot contain PreRelease/Build meta data")
    return ".".join([*parts, "0", "0"][:3])


def _zero(match: re.Match[str]) -> str:
    return "" if match.string[:1].isdigit() else "0"


def _version(text: str, normalizes: bool = False) -> Version:  # noqa: FBT001, FBT002
    return parse_version(_normalized(text) if normalizes else text)


OVERLOADS = (
    *(
        function("semver", f"{parameters} -> semver", _version, scan())
        for parameters in ("string", "string, bool")
    ),
    *(
        function("isSemver", f"{parameters} -> bool", succeeds(_version), scan())
        for parameters in ("string", "string, bool")
    ),
    *(method(name, "semver -> int", attrgetter(name)) for name in _NUMBERS),
    *comparisons("semver"),
)

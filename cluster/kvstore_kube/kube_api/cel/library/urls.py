"""URLs, with the rules and messages of Go's net/url, which is stricter than `urllib`."""

import re
from dataclasses import dataclass
from ipaddress import IPv6Address
from urllib.parse import quote, unquote, unquote_plus, unquote_to_bytes

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.errors import EvaluationError
from kvstore_kube.kube_api.cel.library.common import scan, utf8
from kvstore_kube.kube_api.cel.library.network import parse_address
from kvstore_kube.kube_api.cel.overloads import function, method
from kvstore_kube.kube_api.cel.values import Extension
from kvstore_kube.kube_api.objects import quoted

_SCHEME = re.compile(r"([A-Za-z][-+.A-Za-z0-9]*+):")
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_BAD_ESCAPE = re.compile(r"%(?![0-9a-fA-F]{2}).{0,2}", re.DOTALL)
_BAD_HOST_ESCAPE = re.compile(r"%(?!25|[89a-fA-F][0-9a-fA-F]).{0,2}")
_BAD_HOST_CHARACTER = re.compile(r"[ #/?@\\^`{|}]")
_USER = re.compile(r"[-._:~!$&'()*+,;=%@A-Za-z0-9]*")
_ENCODED_PATH = re.compile(r"[-._~!$&'()*+,;=:@\[\]%/A-Za-z0-9]*")


@dataclass(frozen=True, slots=True)
class Url(Extension):
    """A parsed URL. The path is escaped."""

    TYPE = types.URL
    scheme: str = ""
    user: str = ""
    host: str = ""
    path: str = ""
    query: str = ""
    rest: str = ""
    """The fragment and the opaque part, which matter only for equality."""

    @property
    def length(self) -> int:
        """The length of all parts."""
        return sum(map(len, (self.scheme, self.user, self.host, self.path, self.query, self.rest)))


def _check_escapes(text: str, bad: re.Pattern[str] = _BAD_ESCAPE) -> None:
    if match := bad.search(text):
        raise ValueError(f"invalid URL escape {quoted(match[0])}")


def _check_brackets(text: str) -> None:
    if not text.startswith("["):
        raise ValueError("invalid IP-literal")
    if "]" not in text:
        raise ValueError("missing ']' in host")
    try:
        address = parse_address(unquote(text[1 : text.rindex("]")]))
    except ValueError as error:
        raise ValueError(f"invalid host: {error}") from None
    if not isinstance(address, IPv6Address):
        raise ValueError("invalid IP-literal")  # noqa: TRY004


def _host(text: str, scheme: str) -> str:
    if "[" in text:
        _check_brackets(text)
        port = text.rpartition("]")[2]
    elif scheme in ("http", "https") and release.since(36):  # since Go 1.26, only one colon
        port = "".join(text.partition(":")[1:])
    else:
        port = "".join(text.rpartition(":")[1:]) if ":" in text else ""
    if not re.fullmatch(r"(?::[0-9]*)?", port):
        raise ValueError(f"invalid port {quoted(port)} after host")
    _check_escapes(text, _BAD_HOST_ESCAPE)
    if match := _BAD_HOST_CHARACTER.search(text):
        raise ValueError(f"invalid character {quoted(match[0])} in host name")
    return unquote(text)


def _parsed(text: str, fragment: str = "", *, is_request: bool) -> Url:
    if _CONTROL.search(text):
        raise ValueError("net/url: invalid control character in URL")
    if not text or text.startswith(":"):
        raise ValueError("missing protocol scheme" if text else "empty url")
    match = _SCHEME.match(text)
    scheme = match[1].lower() if match else ""
    path, _, query = text[match.end() if match else 0 :].partition("?")
    if not path.startswith("/") and text != "*":
        if not scheme:
            raise ValueError("invalid URI for request")
        return Url(scheme, query=query, rest=f"{path}#{fragment}")
    user = host = ""
    if path.startswith("//") and (scheme or not (is_request or path.startswith("///"))):
        authority, slash, path = path[2:].partition("/")
        user, _, host = authority.rpartition("@")
        path, host = slash + path, _host(host, scheme)
        if not _USER.fullmatch(user):
            raise ValueError("net/url: invalid userinfo")
    for part in (user, path, fragment):
        _check_escapes(part)
    if not _ENCODED_PATH.fullmatch(path):
        spend(4 * len(utf8(path)))
        path = quote(unquote_to_bytes(utf8(path)), safe="$&+,/:;=@")
    return Url(scheme, user, host, path, query, f"#{fragment}")


def request_problem(text: str) -> str:
    """Return why a string is neither an absolute URL nor an absolute path, or ""."""
    spend(20 + len(text) // 8 + 10 * text.count("%"))
    try:
        _parsed(text, is_request=True)
    except ValueError as error:
        return f"parse {quoted(text)}: {error}"
    return ""


def _url(text: str) -> Url:
    problem = request_problem(text)
    if not problem:
        address, _, fragment = text.partition("#")
        try:
            return _parsed(address, fragment, is_request=False)
        except ValueError as error:
            problem = f"parse {quoted(text)}: {error}"
    raise EvaluationError(f"URL parse error during conversion from string: {problem}")


def _host_and_port(url: Url) -> tuple[str, str]:
    host, colon, port = url.host.rpartition(":")
    if not colon or port.strip("0123456789"):
        host, port = url.host, ""
    return (host[1:-1] if host.startswith("[") and host.endswith("]") else host), port


def _query(url: Url) -> dict[str, list[str]]:
    spend(len(url.query) + 25 * url.query.count("&"))
    parameters: dict[str, list[str]] = {}
    for pair in url.query.split("&"):
        if pair and ";" not in pair and not _BAD_ESCAPE.search(pair):
            key, _, value = pair.partition("=")
            parameters.setdefault(unquote_plus(key), []).append(unquote_plus(value))
    return parameters


OVERLOADS = (
    function("url", "string -> url", _url, scan(keeps_size=True)),
    function("isURL", "string -> bool", lambda text: not request_problem(text)),
    method("getScheme", "url -> string", lambda url: url.scheme),
    method("getHost", "url -> string", lambda url: url.host),
    method("getHostname", "url -> string", lambda url: _host_and_port(url)[0]),
    method("getPort", "url -> string", lambda url: _host_and_port(url)[1]),
    method("getEscapedPath", "url -> string", lambda url: url.path),
    method("getQuery", "url -> map(string, list(string))", _query),
)

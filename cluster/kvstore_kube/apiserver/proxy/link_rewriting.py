"""Rewrites the links in proxied HTML, so that links to the same server go through the proxy."""

import re
from html import escape, unescape
from html.parser import HTMLParser
from urllib.parse import urlsplit

_LINKS = {
    ("a", "href"), ("applet", "codebase"), ("area", "href"), ("audio", "src"), ("base", "href"),
    ("blockquote", "cite"), ("body", "background"), ("button", "formaction"), ("del", "cite"),
    ("embed", "src"), ("form", "action"), ("frame", "longdesc"), ("frame", "src"),
    ("head", "profile"), ("html", "manifest"), ("iframe", "longdesc"), ("iframe", "src"),
    ("img", "longdesc"), ("img", "src"), ("img", "usemap"), ("input", "formaction"),
    ("input", "src"), ("input", "usemap"), ("ins", "cite"), ("link", "href"),
    ("object", "classid"), ("object", "codebase"), ("object", "data"), ("object", "usemap"),
    ("q", "cite"), ("script", "src"), ("source", "src"), ("video", "poster"), ("video", "src"),
}  # fmt: skip
"""The attributes that hold URLs (HTML 4.01, index of attributes; HTML 5)."""
_ATTRIBUTE = re.compile(
    r"""(?P<head>\s(?P<name>[^\s"'>/=]+)\s*=\s*)(?P<value>"[^"]*"|'[^']*'|[^\s"'>]+)"""
)


def rewrite_url(prefix: str, url: str, hosts: frozenset[str]) -> str:
    """Rewrite a URL to go through the proxy at `prefix`.

    Only absolute paths and URLs on one of `hosts`, the backend's own names, are rewritten.
    """
    try:
        parts = urlsplit(url)
    except ValueError:
        return url
    is_elsewhere = bool(parts.netloc) and parts.netloc not in hosts
    if is_elsewhere or not parts.path.startswith("/") or parts.path.startswith(f"{prefix}/"):
        return url
    return parts._replace(scheme="", netloc="", path=prefix + parts.path).geturl()


def rewrite_links(prefix: str, page: str, hosts: frozenset[str]) -> str:
    """Rewrite the links of an HTML page to go through the proxy at `prefix`."""
    finder = _Tags(page)
    result, at = [], 0
    for start, tag, text in finder.found:

        def led(found: re.Match[str], tag: str = tag) -> str:
            if (tag, found["name"].lower()) not in _LINKS:
                return found[0]
            url = unescape(found["value"].strip("\"'"))
            leads = rewrite_url(prefix, url, hosts)
            return found[0] if leads == url else f'{found["head"]}"{escape(leads)}"'

        result += [page[at:start], _ATTRIBUTE.sub(led, text)]
        at = start + len(text)
    return "".join([*result, page[at:]])


class _Tags(HTMLParser):
    """Finds the start tags of a page, ignoring scripts and comments."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.found: list[tuple[int, str, str]] = []
        """The position of each tag, its name, and its text."""
        self._lines = [0, *(found.end() for found in re.finditer("\n", page))]
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        """Record a tag that may contain links."""
        line, column = self.getpos()
        text = self.get_starttag_text()
        if attrs and text is not None:
            self.found.append((self._lines[line - 1] + column, tag, text))

"""MkDocs hooks that turn the repository's Markdown into the manual's site (`make docs`).

Pages keep their paths in the repository, so the same relative links work in both places. Whatever
a page links to outside docs/ becomes a page too: a document as it is, a source file as a code
block, and a directory as a list of its modules. README.md is the start page, and docs/README.md
gives the navigation.
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.plugins import event_priority
from mkdocs.structure.files import File, Files, InclusionLevel

ROOT = Path(__file__).resolve().parent.parent
START = "README.md"
CONTENTS = "docs/README.md"
INTERNALS = "docs/internals/README.md"
PUBLIC_API = "docs/reference/api.md"

Navigation = list[str | dict[str, "str | Navigation"]]

_FENCE = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
_LINK = re.compile(r"\[([^]]*)\]\(([^)#:]+)(?:#[^)]*)?\)")
_CONTENTS_ROW = re.compile(r"^\| \*\*(.+?)\*\* \| (.*) \|$", re.MULTILINE)
_MODULE_ROW = re.compile(r"^\| `(kvstore[\w.]*)` \|([^|]*)\|", re.MULTILINE)
_LIST_MARKER = re.compile(r"([*-]|\d\.) ")
_UNSEARCHED = "---\nsearch: {exclude: true}\n---\n"
_RANKED_BELOW_GUIDES = "---\nsearch: {boost: 0.3}\n---\n"


class SourcePage(File):
    """The page of a source file or directory, which links find under that path."""

    def is_documentation_page(self) -> bool:
        """Have it rendered, although its name does not end with `.md`."""
        return True


@event_priority(100)  # before the plugins, which must see the final pages
def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Replace the files of docs/ with all that README.md leads to, and add the API reference."""
    of_docs = [file for file in files if file.src_dir == config.docs_dir]
    site = Files([file for file in files if file not in of_docs])  # the theme's
    pending = [START, *(f"docs/{file.src_uri}" for file in of_docs)]
    while pending:
        path = pending.pop()
        # MkDocs itself reports the links to what does not exist.
        if path in site.src_uris or path.startswith("../") or not (ROOT / path).exists():
            continue
        site.append(file := _file(path, config))
        if not path.startswith("docs/"):
            file.inclusion = InclusionLevel.NOT_IN_NAV  # it may be there, but need not
        if file.is_documentation_page():
            pending += (target for _, target in _links(path, file.content_string))

    reference: Navigation = []
    for module, names in _public_modules():
        path = f"api/{module}.md"
        site.append(File.generated(config, path, content=_module_page(module, names)))
        reference.append({module: path})
    config.nav = _navigation(reference)
    return site


def on_page_markdown(markdown: str, **_: object) -> str:
    """Indent the contents of list items by four spaces, as Python-Markdown requires."""
    parts = _FENCE.split(markdown)
    parts[::2] = ("\n".join(_indented(text.split("\n"))) for text in parts[::2])
    return "".join(parts)


def _indented(lines: list[str]) -> Iterator[str]:
    padding = ""
    for line in lines:
        if line.startswith(" "):
            yield padding + line
            continue
        if line:
            marker = _LIST_MARKER.match(line)
            padding = " " * (4 - marker.end()) if marker else ""
        yield line


def _file(path: str, config: MkDocsConfig) -> File:
    source = ROOT / path
    if source.suffix in {".css", ".md", ".png", ".svg"}:
        return File(path, str(ROOT), config.site_dir, config.use_directory_urls)
    if source.is_dir():
        children = sorted(child.name for child in source.glob("*.py"))
        body = "".join(f"* [`{name}`]({source.name}/{name})\n" for name in children)
    else:
        body = f"```{source.suffix.removeprefix('.')}\n{source.read_text()}```\n"
    page = SourcePage.generated(config, path, content=f"{_UNSEARCHED}# {path}\n\n{body}")
    page.dest_uri = f"{path}.html"
    return page


def _links(page: str, markdown: str) -> Iterator[tuple[str, str]]:
    """Yield the text of each relative link, and its target's path in the repository."""
    for text, target in _LINK.findall(_FENCE.sub("", markdown)):
        yield text, posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def _navigation(reference: Navigation) -> Navigation:
    """Return a section for each row of the table of contents."""
    rows = _CONTENTS_ROW.findall((ROOT / CONTENTS).read_text())
    sections = {title: _entries(CONTENTS, links) for title, links in rows}
    sections["Getting started"] = [{"Overview": START}, *sections["Getting started"], CONTENTS]
    sections["Reference"].append({"Modules": reference})
    for part in (ROOT / INTERNALS).read_text().split("\n## ")[1:]:
        title, _, links = part.partition("\n")
        sections["Internals"].append({title: _entries(INTERNALS, links)})
    return [{title: entries} for title, entries in sections.items()]


def _entries(page: str, markdown: str) -> Navigation:
    return [{_title(text): target} for text, target in _links(page, markdown)]


def _title(text: str) -> str:
    is_name = text.startswith(("etcd", "kvstore", "torchrun"))
    return text if is_name else text[0].upper() + text[1:]


def _public_modules() -> Iterator[tuple[str, list[str]]]:
    """Yield each public module with its public names; none means all that it exports."""
    section = (ROOT / PUBLIC_API).read_text().split("\n## Modules\n")[1].partition("\n## ")[0]
    for module, names in _MODULE_ROW.findall(section):
        yield module, re.findall(r"`(\w+)`", names)


def _module_page(module: str, names: list[str]) -> str:
    options = f"    options: {{members: {names}}}\n" if names else ""
    page = f"{_RANKED_BELOW_GUIDES}# {module}\n\n::: {module}\n{options}"
    for name in _shadowed_exports(module):
        page += f"\n::: {module}.{name}.{name}\n"
        page += "    options: {show_root_heading: true, show_root_full_path: false}\n"
    return page


def _shadowed_exports(module: str) -> list[str]:
    """Return the exports that have the name of their submodule, which mkdocstrings omits."""
    package = ROOT / module.replace(".", "/") / "__init__.py"
    source = package.read_text() if package.exists() else ""
    return re.findall(rf"^from {module}\.(\w+) import .*\b\1\b", source, re.MULTILINE)

"""Checks the literals of a well-typed expression: mixed lists, patterns, times, format strings."""

from collections.abc import Iterator, Sequence

from kvstore_kube.kube_api import patterns
from kvstore_kube.kube_api.cel import regexes, types
from kvstore_kube.kube_api.cel.checker import mismatch
from kvstore_kube.kube_api.cel.errors import EvaluationError, Issue
from kvstore_kube.kube_api.cel.library import formatting
from kvstore_kube.kube_api.cel.syntax import Form, Node

_PARSED = ("duration", "timestamp", "matches")


def literal_issues(tree: Node) -> list[Issue]:
    """Return the mistakes in a checked tree's literals."""
    issues: list[Issue] = []
    waiting, seen = [(tree, False)], set()
    while waiting:
        node, is_formatted = waiting.pop()
        if node in seen:
            continue
        seen.add(node)
        if node.form is Form.CALL:
            issues += _argument_issues(node)
            is_formatted = is_formatted or node.name == "format"
        elif node.form is Form.LIST and not is_formatted:
            issues += _mixed(node.operands)[:1]
        elif node.form is Form.MAP and not is_formatted:
            issues += _mixed(node.operands[::2]) + _mixed(node.operands[1::2])
        waiting += [(one, is_formatted) for one in node.children()]
    return issues


def _item_type(node: Node) -> types.Type:
    found = node.type or types.DYN
    return found.parameters[0] if node.is_optional and found.parameters else found


def _mixed(nodes: Sequence[Node]) -> list[Issue]:
    found = [_item_type(one) for one in nodes]
    return [
        mismatch(node, found[0], one)
        for node, one in zip(nodes, found, strict=True)
        if one != found[0]
    ]


def _argument_issues(node: Node) -> Iterator[Issue]:
    if node.name == "format":
        text, values = node.operands
        if text.form is Form.LITERAL and values.form is Form.LIST:
            yield from formatting.issues(node, text.value, values.operands)
    elif node.name in _PARSED:
        argument = node.operands[node.is_method]
        parse = regexes.check if node.name == "matches" else node.overloads[0].run
        if argument.form is Form.LITERAL and parse is not None and argument.value is not None:
            try:
                parse(argument.value)
            except (EvaluationError, patterns.PatternError):
                yield Issue(argument.offset, f"invalid {node.name} argument")

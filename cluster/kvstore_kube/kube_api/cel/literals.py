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
        waiting += [(child, is_formatted) for child in node.children()]
    return issues


def _item_type(node: Node) -> types.Type:
    declared = node.type or types.DYN
    return declared.parameters[0] if node.is_optional and declared.parameters else declared


def _mixed(nodes: Sequence[Node]) -> list[Issue]:
    item_types = [_item_type(node) for node in nodes]
    return [
        mismatch(node, item_types[0], item_type)
        for node, item_type in zip(nodes, item_types, strict=True)
        if item_type != item_types[0]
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

"""Expands macros: `has`, the comprehensions, `optMap`, `optFlatMap` and `sortBy`."""

from collections.abc import Callable, Mapping

from kvstore_kube.kube_api.cel.syntax import Form, Loop, Malformed, Node, call, literal

ACCUMULATOR = "@result"
BIND = "bind"
"""The loop that only gives a name to a value."""
_SORT_BY_SINCE = 34
_SORTED = "@__sortBy_input__"


def expanded(node: Node, minor: int) -> Node:
    """Return the expansion of a call, or the call if it is no macro in Kubernetes 1.`minor`.

    Raises:
        Malformed: the macro's arguments have the wrong form.
    """
    if not node.is_method:
        return _has(node) if node.name == "has" and len(node.operands) == 1 else node
    macro = _MACROS.get((node.name, len(node.operands) - 1))
    if macro is None or (node.name == "sortBy" and minor < _SORT_BY_SINCE):
        return node
    expand, count = macro
    return expand(node, _variables(node, count), node.operands[1 + count :])


def with_bindings(node: Node) -> Node:
    """Return the expansion of `cel.bind(name, value, result)`, or any other call as it is.

    Raises:
        Malformed: the first argument is no name.
    """
    match node.operands:
        case [owner, name, value, result] if (
            node.is_method and owner.form is Form.NAME and (owner.name, node.name) == ("cel", BIND)
        ):
            if name.form is not Form.NAME:
                raise Malformed(name.offset, "cel.bind() variable names must be simple identifiers")
            return _bound(node.offset, name.name, value, result)
    return node


def _has(node: Node) -> Node:
    (selection,) = node.operands
    if selection.form is not Form.SELECT:
        raise Malformed(selection.offset, "invalid argument to has() macro")
    return Node(Form.HAS, node.offset, selection.name, selection.operands)


def _variables(node: Node, count: int) -> tuple[str, ...]:
    names: list[str] = []
    for variable in node.operands[1 : 1 + count]:
        if variable.form is not Form.NAME:
            why = _NOT_A_NAME.get(node.name, "argument must be a simple name")
            raise Malformed(variable.offset, why)
        if variable.name == "__result__":
            raise Malformed(variable.offset, "iteration variable overwrites accumulator variable")
        if variable.name in names:
            raise Malformed(variable.offset, f"duplicate variable name: {variable.name}")
        names.append(variable.name)
    return tuple(names)


_NOT_A_NAME = {
    **dict.fromkeys(("map", "filter", "sortBy"), "argument is not an identifier"),
    **{
        macro: f"{macro}() variable name must be a simple identifier"
        for macro in ("optMap", "optFlatMap")
    },
}


def _name(at: int, name: str = ACCUMULATOR) -> Node:
    return Node(Form.NAME, at, name)


def _quantifier(node: Node, variables: tuple[str, ...], arguments: list[Node]) -> Node:
    at, is_all, (predicate,) = node.offset, node.name == "all", arguments
    undecided = _name(at) if is_all else call(at, "!_", _name(at))
    condition = call(at, "@not_strictly_false", undecided)
    step = call(at, "_&&_" if is_all else "_||_", _name(at), predicate)
    parts = literal(at, is_all), condition, step, _name(at)
    loop = Loop(node.operands[0], variables, ACCUMULATOR, *parts, predicate)
    return Node(Form.LOOP, at, node.name, loop=loop)


def _exists_one(node: Node, variables: tuple[str, ...], arguments: list[Node]) -> Node:
    at, (predicate,) = node.offset, arguments
    step = call(at, "_?_:_", predicate, call(at, "_+_", _name(at), literal(at, 1)), _name(at))
    result = call(at, "_==_", _name(at), literal(at, 1))
    parts = literal(at, 0), literal(at, value=True), step, result
    loop = Loop(node.operands[0], variables, ACCUMULATOR, *parts, predicate)
    return Node(Form.LOOP, at, "exists_one", loop=loop)


def _collector(node: Node, variables: tuple[str, ...], arguments: list[Node]) -> Node:
    """Expand a macro that builds a list or a map, perhaps of only some items."""
    at, name = node.offset, node.name
    if name == "filter":
        arguments = [*arguments, node.operands[1]]
    predicate, transform = (None, *arguments)[-2:]
    assert transform is not None, "every such macro has one"
    if name in ("transformMap", "transformMapEntry"):
        key = [_name(at, variables[0])] if name == "transformMap" else []
        start, step = Node(Form.MAP, at), call(at, "cel.@mapInsert", _name(at), *key, transform)
    else:
        name, start = "map", Node(Form.LIST, at)
        step = call(at, "_+_", _name(at), Node(Form.LIST, at, operands=[transform]))
    if predicate is not None:
        step = call(at, "_?_:_", predicate, step, _name(at))
    parts = start, literal(at, value=True), step, _name(at)
    loop = Loop(node.operands[0], variables, ACCUMULATOR, *parts, predicate, transform)
    return Node(Form.LOOP, at, name, loop=loop)


def _bound(at: int, name: str, value: Node, result: Node) -> Node:
    parts = value, literal(at, value=False), _name(at, name), result
    return Node(Form.LOOP, at, BIND, loop=Loop(Node(Form.LIST, at), ("#unused",), name, *parts))


def _optional_map(node: Node, variables: tuple[str, ...], arguments: list[Node]) -> Node:
    at, optional = node.offset, node.operands[0]
    result = _bound(at, variables[0], call(at, "value", optional, is_method=True), arguments[0])
    if node.name == "optMap":
        result = call(at, "optional.of", result)
    is_present = call(at, "hasValue", optional, is_method=True)
    return call(at, "_?_:_", is_present, result, call(at, "optional.none"))


def _sort_by(node: Node, variables: tuple[str, ...], arguments: list[Node]) -> Node:
    at, items = node.offset, node.operands[0]
    if items.form in (Form.LITERAL, Form.MAP, Form.OBJECT):
        why = "sortBy can only be applied to a list, identifier, comprehension, call or select"
        raise Malformed(items.offset, f"{why} expression")
    keys = _collector(call(at, "map", _name(at, _SORTED)), variables, arguments)
    result = call(at, "@sortByAssociatedKeys", _name(at, _SORTED), keys, is_method=True)
    return _bound(at, _SORTED, items, result)


_Expand = Callable[[Node, tuple[str, ...], list[Node]], Node]
_MACROS: Mapping[tuple[str, int], tuple[_Expand, int]] = {
    **{(name, 1 + count): (_quantifier, count) for name in ("all", "exists") for count in (1, 2)},
    ("exists_one", 2): (_exists_one, 1),
    ("exists_one", 3): (_exists_one, 2),
    ("existsOne", 3): (_exists_one, 2),
    ("filter", 2): (_collector, 1),
    ("map", 2): (_collector, 1),
    ("map", 3): (_collector, 1),
    **{
        (name, arguments): (_collector, 2)
        for name in ("transformList", "transformMap", "transformMapEntry")
        for arguments in (3, 4)
    },
    ("optMap", 2): (_optional_map, 1),
    ("optFlatMap", 2): (_optional_map, 1),
    ("sortBy", 2): (_sort_by, 1),
}
"""By name and number of arguments: the expansion, and how many of them are variables."""

"""Parses expressions, within cel-go's limits on size and depth.

Only the first syntax error is reported. It is worded like that of cel-go's ANTLR parser, which
would go on to guess at more.
"""

from collections.abc import Sequence
from math import isinf

from kvstore_kube.kube_api.cel import macros
from kvstore_kube.kube_api.cel.errors import CHARACTERS_MAX, TOO_DEEP
from kvstore_kube.kube_api.cel.lexer import END, Token, printed, tokens, unquoted
from kvstore_kube.kube_api.cel.syntax import Form, Malformed, Node, call, dotted_name, literal
from kvstore_kube.kube_api.cel.types import RESERVED
from kvstore_kube.kube_api.cel.values import INT_MAX, INT_MIN, UINT_MAX, UInt

DEPTH_MAX = 250
_DIGITS_MAX = 20
_BACKQUOTES_SINCE = 36
"""They came with the parser of 1.37, whose new expressions have the libraries of 1.36."""
_PRECEDENCE = {
    "||": 1,
    "&&": 2,
    **dict.fromkeys(("<", "<=", ">", ">=", "==", "!=", "in"), 3),
    **dict.fromkeys("+-", 4),
    **dict.fromkeys("*/%", 5),
}
_LOGIC = ("||", "&&")
_CONSTANTS = {"true": True, "false": False, "null": None}
_NUMBERS = ("int", "uint", "double")
_STARTS = frozenset({*"[{(.-!", *_CONSTANTS, *_NUMBERS, "string", "bytes", "word"})
_EXPECTED_START = (
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', NUM_FLOAT, NUM_INT, NUM_UINT, STRING,"
    " BYTES, IDENTIFIER}"
)


def parse(text: str, minor: int, *, has_bindings: bool = False) -> Node:
    """Return the tree of an expression, with the macros of Kubernetes 1.`minor` expanded.

    Raises:
        Malformed: it has a syntax error, or is too long or too deep.
    """
    if len(text) > CHARACTERS_MAX:
        why = f"expression code point size exceeds limit: size: {len(text)}, limit {CHARACTERS_MAX}"
        raise Malformed(-1, why)
    parser = _Parser(tokens(text), minor, has_bindings=has_bindings)
    tree = parser.expression()
    parser.expect(END)
    return tree


class _Parser:
    """Parses by recursive descent."""

    def __init__(self, scanned: Sequence[Token], minor: int, *, has_bindings: bool) -> None:
        self._tokens = [*scanned, scanned[-1]]
        self._at = 0
        self._minor = minor
        self._has_bindings = has_bindings
        self._nesting = 0
        self._heights: dict[Node, int] = {}

    @property
    def _next(self) -> str:
        return self._tokens[self._at].kind

    def _take(self) -> Token:
        self._at += 1
        return self._tokens[self._at - 1]

    def _skip(self, kind: str) -> bool:
        is_next = self._next == kind
        self._at += is_next
        return is_next

    def expect(self, kind: str) -> Token:
        """Take a token of a kind."""
        if self._next == kind:
            return self._take()
        token, wanted = self._tokens[self._at], kind if kind == END else f"'{kind}'"
        if token.kind == END and kind in ")]":
            raise Malformed(token.offset, f"Syntax error: missing {wanted} at '{END}'")
        raise self._unexpected(wanted, is_surplus=self._tokens[self._at + 1].kind == kind)

    def _close(self, bracket: str) -> None:
        if not self._skip(bracket):
            raise self._unexpected(f"{{'{bracket}', ','}}", is_surplus=False)

    def _unexpected(self, wanted: str, *, is_surplus: bool) -> Malformed:
        token, how = self._tokens[self._at], "extraneous" if is_surplus else "mismatched"
        why = f"Syntax error: {how} input '{printed(token.text)}' expecting {wanted}"
        return Malformed(token.offset, why)

    def _measured(self, node: Node, below: Sequence[Node], *, own: int = 1) -> Node:
        """Bound the height of the tree, which a chain such as `a.b.c` raises without nesting."""
        height = own + max((self._heights.get(child, 0) for child in below), default=0)
        if height > DEPTH_MAX:
            raise Malformed(-1, TOO_DEEP)
        self._heights[node] = height
        return node

    def _operation(self, offset: int, function: str, *operands: Node, own: int = 1) -> Node:
        return self._measured(call(offset, function, *operands), operands, own=own)

    def expression(self) -> Node:
        """Parse binary operations, and a conditional around them."""
        self._nesting += 1
        if self._nesting > DEPTH_MAX:
            raise Malformed(-1, f"expression recursion limit exceeded: {DEPTH_MAX}")
        node = self._operations()
        if self._next == "?":
            mark, chosen = self._take(), self._operations()
            self.expect(":")
            node = self._operation(mark.offset, "_?_:_", node, chosen, self.expression())
        self._nesting -= 1
        return node

    def _operations(self) -> Node:
        operands, operators = [self._operand()], []
        while self._next in _PRECEDENCE:
            operators.append(self._take())
            operands.append(self._operand())
        return self._grouped(operands, operators)

    def _grouped(self, operands: Sequence[Node], operators: Sequence[Token]) -> Node:
        """Split a run of operations at its weakest operators."""
        if not operators:
            return operands[0]
        weakest = min(_PRECEDENCE[operator.kind] for operator in operators)
        cuts = [
            at for at, operator in enumerate(operators) if _PRECEDENCE[operator.kind] == weakest
        ]
        terms = [
            self._grouped(operands[start + 1 : end + 1], operators[start + 1 : end])
            for start, end in zip([-1, *cuts], [*cuts, len(operators)], strict=True)
        ]
        marks = [operators[at] for at in cuts]
        if marks[0].kind in _LOGIC:
            return self._balanced(terms, marks)
        node = terms[0]
        for mark, term in zip(marks, terms[1:], strict=True):
            function = "@in" if mark.kind == "in" else f"_{mark.kind}_"
            node = self._operation(mark.offset, function, node, term)
        return node

    def _balanced(self, terms: Sequence[Node], marks: Sequence[Token]) -> Node:
        """Join terms with `&&` or `||` in a shallow tree: there may be thousands."""
        if not marks:
            return terms[0]
        middle = len(marks) // 2
        left = self._balanced(terms[: middle + 1], marks[:middle])
        right = self._balanced(terms[middle + 1 :], marks[middle + 1 :])
        mark = marks[middle]
        return self._operation(mark.offset, f"_{mark.kind}_", left, right, own=0)

    def _operand(self) -> Node:
        """Parse unary operators, a primary expression, and its selections, calls and indexes."""
        first, count = self._tokens[self._at], 0
        if first.kind in ("!", "-") and not self._is_negative_number():
            while self._skip(first.kind):
                count += 1
        node = self._primary()
        while self._next in (".", "["):
            node = self._selection(node) if self._next == "." else self._index(node)
        return self._operation(first.offset, f"{first.kind}_", node, own=0) if count % 2 else node

    def _is_negative_number(self) -> bool:
        return self._next == "-" and self._tokens[self._at + 1].kind in ("int", "double")

    def _primary(self) -> Node:
        kind = self._next
        if kind in ("word", "."):
            return self._named()
        if kind in ("[", "{"):
            return self._list() if kind == "[" else self._entries(Form.MAP, "")
        if self._skip("("):
            node = self.expression()
            self.expect(")")
            return node
        if self._is_negative_number():
            offset = self._take().offset
            return literal(offset, _number(self._take(), offset, sign=-1))
        if kind not in _STARTS or kind in ("!", "-"):
            is_surplus = self._tokens[self._at + 1].kind in _STARTS
            raise self._unexpected(_EXPECTED_START, is_surplus=is_surplus)
        token = self._take()
        if kind in _NUMBERS:
            return literal(token.offset, _number(token, token.offset, sign=1))
        return literal(token.offset, _CONSTANTS[kind] if kind in _CONSTANTS else unquoted(token))

    def _named(self) -> Node:
        """Parse a variable, a call of a function or an object literal."""
        start = self._tokens[self._at].offset
        prefix = "." if self._skip(".") else ""
        word = self._field_name(start, is_variable=True)
        if word.text in RESERVED:
            raise Malformed(start, f"reserved identifier: {word.text}")
        node = Node(Form.NAME, word.offset, prefix + word.text)
        if self._next == "(":
            return self._call(node.name, [])
        return self._entries(Form.OBJECT, node.name) if self._next == "{" else node

    def _field_name(self, dot_offset: int, *, is_variable: bool = False) -> Token:
        token = self._take()
        if token.kind == "escaped":
            if self._minor >= _BACKQUOTES_SINCE and not is_variable:
                return token._replace(text=token.text.strip("`"))
            raise Malformed(token.offset, "unsupported syntax: '`'")
        if token.kind != "word":
            seen = "." if token.kind == END else f".{printed(token.text)}"
            why = f"Syntax error: no viable alternative at input '{seen}'"
            raise Malformed(max(token.offset, dot_offset), why)
        return token

    def _selection(self, operand: Node) -> Node:
        dot = self._take()
        is_optional = self._skip("?")
        name = self._field_name(dot.offset)
        if is_optional:
            return self._operation(dot.offset, "_?._", operand, literal(name.offset, name.text))
        if self._next == "(":
            return self._call(name.text, [operand])
        node = self._measured(Node(Form.SELECT, dot.offset, name.text, [operand]), [operand])
        if self._next == "{" and dotted_name(node):
            return self._entries(Form.OBJECT, dotted_name(node))
        return node

    def _index(self, operand: Node) -> Node:
        bracket = self._take()
        function = "_[?_]" if self._skip("?") else "_[_]"
        index = self.expression()
        self.expect("]")
        return self._operation(bracket.offset, function, operand, index)

    def _call(self, function: str, receiver: list[Node]) -> Node:
        offset, operands = self._take().offset, [*receiver]
        if self._next != ")":
            operands.append(self.expression())
            while self._skip(","):
                operands.append(self.expression())
        self.expect(")")
        node = call(offset, function, *operands, is_method=bool(receiver))
        if self._has_bindings:
            node = macros.with_bindings(node)
        return self._measured(macros.expanded(node, self._minor), operands, own=len(receiver))

    def _list(self) -> Node:
        node = Node(Form.LIST, self._take().offset)
        while self._next not in ("]", ","):
            is_optional = self._skip("?")
            node.operands.append(self.expression())
            node.operands[-1].is_optional = is_optional
            if not self._skip(","):
                break
        if not node.operands:
            self._skip(",")
        self._close("]")
        return self._measured(node, node.operands, own=0)

    def _entries(self, form: Form, type_name: str) -> Node:
        node = Node(form, self._take().offset, type_name)
        while self._next not in ("}", ","):
            is_optional = self._skip("?")
            key = self.expression() if form is Form.MAP else literal(0, self._field_name(0).text)
            colon = self.expect(":")
            key.offset = key.offset if form is Form.MAP else colon.offset
            node.operands += [key, self.expression()]
            node.operands[-1].is_optional = is_optional
            if not self._skip(","):
                break
        if not node.operands:
            self._skip(",")
        self._close("}")
        return self._measured(node, node.operands, own=0)


def _number(token: Token, offset: int, *, sign: int) -> int | float:
    if token.kind == "double":
        if isinf(real := float(token.text)):
            raise Malformed(offset, "invalid double literal")
        return sign * real
    text = token.text.rstrip("uU")
    digits = text.removeprefix("0x").lstrip("0") or "0"
    least, most = (0, UINT_MAX) if token.kind == "uint" else (INT_MIN, INT_MAX)
    if len(digits) <= _DIGITS_MAX:
        number = sign * int(digits, 16 if text.startswith("0x") else 10)
        if least <= number <= most:
            return UInt(number) if token.kind == "uint" else number
    raise Malformed(offset, f"invalid {token.kind} literal")

"""`-w table`: boxes as etcdctl 3.7 draws them."""

from collections.abc import Iterator, Sequence


def table_lines(titles: Sequence[str], rows: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield the lines of a table with centered uppercase titles and right-aligned cells."""
    heads = [title.upper().replace("_", " ") for title in titles]
    widths = [max(map(len, column)) for column in zip(heads, *rows, strict=True)]
    yield _rule("┌┬┐", widths)
    yield _row(_centered(head, width) for head, width in zip(heads, widths, strict=True))
    yield _rule("├┼┤", widths)
    for row in rows:
        yield _row(cell.rjust(width) for cell, width in zip(row, widths, strict=True))
    yield _rule("└┴┘", widths)


def _rule(joints: str, widths: Sequence[int]) -> str:
    lines = joints[1].join("─" * (width + 2) for width in widths)
    return joints[0] + lines + joints[2]


def _centered(text: str, width: int) -> str:
    left = (width - len(text)) // 2
    return (" " * left + text).ljust(width)


def _row(cells: Iterator[str]) -> str:
    return "│" + "".join(f" {cell} │" for cell in cells)

"""Directed graphs with typed edges, and the search for short cycles of given edge types."""

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from typing import NamedTuple

Node = int

_TRIES_MAX = 500
"""The search for the shortest cycle tries at most this many starting edges."""
_LENGTH_MIN = 2


class Edge(NamedTuple):
    """A dependency: `target` comes after `source`, for the reason in `why`."""

    source: Node
    kind: str
    target: Node
    why: str


@dataclass(slots=True)
class Graph:
    """Edges indexed by source; of duplicate edges, the first is kept."""

    _edges: dict[Node, dict[tuple[str, Node], Edge]] = field(default_factory=dict)

    def add(self, edge: Edge) -> None:
        """Add an edge, unless it is a self-loop."""
        if edge.source != edge.target:
            self._edges.setdefault(edge.source, {}).setdefault((edge.kind, edge.target), edge)
            self._edges.setdefault(edge.target, {})

    def edges_from(self, node: Node, kinds: Collection[str]) -> Iterator[Edge]:
        """Yield the edges of these kinds that leave `node`."""
        return (edge for edge in self._edges.get(node, {}).values() if edge.kind in kinds)

    def in_order(self, nodes: Iterable[Node]) -> Iterator[Node]:
        """Yield these and all other nodes, each after its sources; the graph must be acyclic."""
        sorter: TopologicalSorter[Node] = TopologicalSorter(dict.fromkeys(nodes, ()))
        for edges in self._edges.values():
            for edge in edges.values():
                sorter.add(edge.target, edge.source)
        yield from sorter.static_order()

    def strong_components(self, kinds: Collection[str]) -> list[frozenset[Node]]:
        """Return the strongly connected components that have a cycle of these kinds (Tarjan)."""
        walk = _Walk(lambda node: self.edges_from(node, kinds))
        for start in self._edges:
            walk.visit(start)
        return walk.strong_components

    def shortest_path(
        self, start: Node, goal: Node, kinds: Collection[str], inside: Collection[Node]
    ) -> list[Edge] | None:
        """Return a shortest path that uses only these edge kinds and the nodes in `inside`."""
        if start == goal:
            return []
        came_by: dict[Node, Edge] = {}
        queue = deque([start])
        while queue:
            node = queue.popleft()
            for edge in self.edges_from(node, kinds):
                target = edge.target
                if target not in inside or target in came_by or target == start:
                    continue
                came_by[target] = edge
                if target == goal:
                    return _way_back(came_by, start, goal)
                queue.append(target)
        return None

    def short_cycle(self, first: Collection[str], rest: Collection[str]) -> list[Edge] | None:
        """Return a cycle with one edge of a kind in `first` and all others of kinds in `rest`.

        The search is bounded: in a dense graph the cycle may not be the shortest, and it may be
        missed if `rest` does not include the kinds in `first`.
        """
        best: list[Edge] | None = None
        tries = _TRIES_MAX
        for component in self.strong_components({*first, *rest}):
            for edge in self._inside(component, first):
                path = self.shortest_path(edge.target, edge.source, rest, component)
                if path is not None and (best is None or len(path) + 1 < len(best)):
                    best = [edge, *path]
                tries -= 1
                if tries == 0 or (best is not None and len(best) == _LENGTH_MIN):
                    return best
        return best

    def _inside(self, component: frozenset[Node], kinds: Collection[str]) -> Iterable[Edge]:
        for node in sorted(component):
            for edge in self.edges_from(node, kinds):
                if edge.target in component:
                    yield edge


def _way_back(came_by: dict[Node, Edge], start: Node, goal: Node) -> list[Edge]:
    path = []
    node = goal
    while node != start:
        path.append(came_by[node])
        node = came_by[node].source
    return path[::-1]


class _Walk:
    """Tarjan's algorithm, iterative because a long cycle would exceed the recursion limit."""

    def __init__(self, edges_from: Callable[[Node], Iterator[Edge]]) -> None:
        self.strong_components: list[frozenset[Node]] = []
        self._edges_from = edges_from
        self._index: dict[Node, int] = {}
        self._low: dict[Node, int] = {}
        self._waiting: dict[Node, None] = {}
        """Tarjan's stack, as a dict for insertion order and fast membership tests."""
        self._path: list[tuple[Node, Iterator[Edge]]] = []

    def visit(self, start: Node) -> None:
        """Visit all unvisited nodes that are reachable from `start`."""
        if start not in self._index:
            self._enter(start)
        while self._path:
            node, edges = self._path[-1]
            for edge in edges:
                if edge.target not in self._index:
                    self._enter(edge.target)
                    break
                if edge.target in self._waiting:
                    self._low[node] = min(self._low[node], self._index[edge.target])
            else:
                self._leave(node)

    def _enter(self, node: Node) -> None:
        self._index[node] = self._low[node] = len(self._index)
        self._waiting[node] = None
        self._path.append((node, self._edges_from(node)))

    def _leave(self, node: Node) -> None:
        self._path.pop()
        if self._path:
            parent = self._path[-1][0]
            self._low[parent] = min(self._low[parent], self._low[node])
        if self._low[node] == self._index[node]:
            component = [self._waiting.popitem()[0]]
            while component[-1] != node:
                component.append(self._waiting.popitem()[0])
            if len(component) > 1:
                self.strong_components.append(frozenset(component))

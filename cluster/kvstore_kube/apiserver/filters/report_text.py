"""The report as text for people. Pure."""

from collections.abc import Iterable, Iterator, Sequence

from kvstore_kube.kube_api.errors import qualified
from kvstore_kube.kube_api.objects import JsonObject

COUNTS = ("requests", "writes", "conflicts", "errors", "faults")


def text(report: JsonObject) -> str:
    """Render a report. Reads that all succeeded appear only in their client's totals."""
    header = ("CLIENT", *map(str.upper, COUNTS))
    lines = _aligned([header, *(row for client in report["clients"] for row in _rows(client))])
    lines += ["", "Rewritten in a loop:" if report["loops"] else "Nothing is rewritten in a loop."]
    for loop in report["loops"]:
        lines.append(f"  {loop['resource']} {loop['namespace']}/{loop['name']}".replace(" /", " "))
        for writer in loop["writers"]:
            fields = ", ".join(writer["fields"]) or "no change"
            lines.append(f"    {writer['count']} times by {_client(writer)}: {fields}")
    for user in report["rbac"]:
        rows = (
            _rule(state, rule) for state in ("missing", "unused", "used") for rule in user[state]
        )
        lines += ["", f"RBAC of {user['user']}:", *_aligned(rows)]
    if report["truncated"]:
        lines += ["", "The report has reached a limit, and is incomplete."]
    return "\n".join(lines) + "\n"


def _client(client: JsonObject) -> str:
    user = client["user"] or "unauthenticated"
    return f"{user} ({client['agent']})" if client["agent"] else user


def _rows(client: JsonObject) -> Iterator[Sequence[str]]:
    yield _client(client), *(str(client[name]) for name in COUNTS)
    for row in client["resources"]:
        if any(row[name] for name in COUNTS[1:]):
            yield f"  {row['verb']} {row['resource']}", *(str(row[name]) for name in COUNTS)


def _rule(state: str, rule: JsonObject) -> Sequence[str]:
    if "nonResourceURLs" in rule:
        what = rule["nonResourceURLs"][0]
    else:
        resource, slash, part = rule["resources"][0].partition("/")
        what = f"{qualified(resource, rule['apiGroups'][0])}{slash}{part}"
        what = " ".join((what, *rule.get("resourceNames", ())))
    where = rule.get("role") or (f"in {rule['namespace']}" if rule["namespace"] else "cluster-wide")
    return f"  {state}", what, ",".join(rule["verbs"]), where


def _aligned(rows: Iterable[Sequence[str]]) -> list[str]:
    table = list(rows)
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in table]

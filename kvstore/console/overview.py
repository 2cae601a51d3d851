"""The overview of a cluster: the document behind the web UI's header and its list of members.

    {"name": "...", "members": [{"ID": "...", "name": "...", ..., "status": {...}}, ...]}

A member has the fields of MemberList, in the gateway's JSON, and those of its `Report`. A member
that serves the UI and `kvstore ui` collect the reports in different ways.
"""

import json
import os
import ssl
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kvstore.wire.http import HttpResponse

PATH = "/cluster/overview"
STATUS_PATH = "/v3/maintenance/status"
TIMEOUT_S = 2.0
"""A member that takes longer to respond counts as unreachable."""
URLS_MAX = 4
"""How many of a member's URLs are tried."""

Json = Mapping[str, object]


class Report(NamedTuple):
    """What one member said about itself."""

    status: Json | None = None
    """Its Status response."""
    problem: str = ""
    """Why there is no status."""
    is_responding: bool = True


def unreachable(cause: Exception) -> Report:
    """Return the report for a member that could not be queried."""
    return Report(problem=reason_of(cause), is_responding=False)


def reason_of(cause: Exception) -> str:
    """Describe a failed request in a few words."""
    if isinstance(cause, TimeoutError):
        return f"no response within {TIMEOUT_S:g} s"
    if isinstance(cause, ConnectionError) and cause.errno:
        return os.strerror(cause.errno).lower()
    if isinstance(cause, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {cause}"
    return str(cause) or type(cause).__name__


def best(reports: Iterable[Report]) -> Report:
    """Return the most informative of the reports from one member's addresses."""
    return max(
        reports,
        key=lambda report: (report.status is not None, report.is_responding),
        default=Report(problem="it has no address to query", is_responding=False),
    )


def object_in(response: HttpResponse) -> Json:
    """Return the JSON object in a response's body; empty if it has none."""
    try:
        parsed = json.loads(response.body)
    except (ValueError, RecursionError):
        return {}
    return parsed if isinstance(parsed, dict) else {}


def header_field(response: Json | None, name: str) -> str:
    """Return a field of an RPC response's header, such as `member_id`; empty if it is missing."""
    header = (response or {}).get("header")
    return str(header.get(name, "")) if isinstance(header, dict) else ""


def document(name: str, members: Iterable[tuple[Json, Report]]) -> HttpResponse:
    """Return the response for `PATH`."""
    listed = [
        {
            **member,
            "status": report.status,
            "problem": report.problem,
            "isResponding": report.is_responding,
        }
        for member, report in members
    ]
    body = json.dumps({"name": name, "members": listed}).encode()
    return HttpResponse(status=200, body=body, content_type="application/json")

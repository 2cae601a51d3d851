"""The Date header of HTTP responses."""

from dataclasses import replace
from email.utils import formatdate

from kvstore.base.clock import Clock
from kvstore.wire.http import Body, BodyEvents, HttpResponse, Respond


class DatedRespond:
    """A `Respond` that adds the Date header, which a server must send (RFC 9110, 6.6.1)."""

    def __init__(self, respond: Respond, clock: Clock) -> None:
        self._respond = respond
        self._clock = clock

    @property
    def is_open(self) -> bool:
        return self._respond.is_open

    def __call__(self, response: HttpResponse) -> None:
        self._respond(self._dated(response))

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        return self._respond.begin(self._dated(head), events)

    def _dated(self, response: HttpResponse) -> HttpResponse:
        date = formatdate(self._clock.unix(), usegmt=True)
        return replace(response, headers={"date": date, **response.headers})

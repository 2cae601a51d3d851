"""How `lease keep-alive` behaves during an outage."""

from typing import Self

import pytest

from kvstore.base.errors import OutcomeUnknown
from kvstore.ctl.commands.leases import _renewals
from kvstore.wire.pb import rpc_pb2


class RespondsOnce:
    def __init__(self) -> None:
        self.requests = 0

    def within(self, _timeout_s: float) -> Self:
        return self

    def exchange(self, _call: object) -> rpc_pb2.LeaseKeepAliveResponse:
        self.requests += 1
        if self.requests > 1:
            raise OutcomeUnknown
        return rpc_pb2.LeaseKeepAliveResponse(ID=7, TTL=1)


@pytest.mark.slow
def test_renewals_end_when_an_outage_outlasts_the_lease() -> None:
    client = RespondsOnce()
    assert [reply.TTL for reply in _renewals(client, 7)] == [1]  # type: ignore[arg-type]  # a fake
    assert client.requests > 1

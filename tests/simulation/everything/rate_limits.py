"""The narrow user has a rate limit, which every member must know after every episode."""

from kvstore.wire.pb import rate_limits_pb2
from tests.simulation.everything.strangers import NARROW

LIMIT = rate_limits_pb2.RateLimit(user=NARROW, requests_per_second=20, bytes_per_second=100_000)
"""Low enough to slow the strangers when they try every RPC at once."""
SET, LIST = "/kvstorepb.RateLimits/Set", "/kvstorepb.RateLimits/List"


async def set_limit(site) -> None:
    await site.expect(lambda: site.ask(SET, LIMIT, site.members), "no limit can be set")


async def expect_limit(site) -> None:
    for host in site.members:
        reply = await site.expect(
            lambda host=host: site.ask(LIST, rate_limits_pb2.RateLimitListRequest(), [host]),
            f"{host} lists no limits",
        )
        limits = list(rate_limits_pb2.RateLimitListResponse.FromString(reply).limits)
        if limits != [LIMIT]:
            site.oracle.fail("a_backup_is_complete", f"{host} has the limits {limits}")

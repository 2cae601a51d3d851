"""The narrow user has a rate limit, and all keys a cap. Every member must keep both."""

from kvstore.wire.pb import rate_limits_pb2
from tests.simulation.everything.strangers import NARROW

LIMIT = rate_limits_pb2.RateLimit(user=NARROW, requests_per_second=20, bytes_per_second=100_000)
"""Low enough to slow the strangers when they try every RPC at once."""
CAP = rate_limits_pb2.Cap(prefix=b"", keys=1_000_000)
SET_CAP = "/kvstorepb.RateLimits/SetCap"
SET, LIST = "/kvstorepb.RateLimits/Set", "/kvstorepb.RateLimits/List"


async def set_limit(site) -> None:
    await site.expect(lambda: site.ask(SET, LIMIT, site.members), "no limit can be set")
    await site.expect(lambda: site.ask(SET_CAP, CAP, site.members), "no cap can be set")


async def expect_limit(site) -> None:
    for host in site.members:
        reply = await site.expect(
            lambda host=host: site.ask(LIST, rate_limits_pb2.RateLimitListRequest(), [host]),
            f"{host} lists no limits",
        )
        listed = rate_limits_pb2.RateLimitListResponse.FromString(reply)
        limits = [*listed.limits, *(usage.cap for usage in listed.caps)]
        if limits != [LIMIT, CAP]:
            site.oracle.fail("a_backup_is_complete", f"{host} has the limits {limits}")

"""Priority levels lend their idle seats."""

from contextlib import AsyncExitStack, suppress

from kvstore_kube.apiserver.flow_control.dispatcher import FlowControl
from kvstore_kube.apiserver.request.info import read
from kvstore_kube.apiserver.request.user import AUTHENTICATED, User
from kvstore_kube.kube_api.errors import ApiError
from tests.support.kube.rights import ROOT, Rights


async def test_a_full_level_borrows_but_leaves_the_other_levels_their_seats() -> None:
    control, info = (
        FlowControl(Rights().cache, root=ROOT, seats=600),
        read("GET", "/api/v1/pods", {}),
    )

    async def seats_for(user: User) -> int:
        seats = 0
        with suppress(ApiError):
            while True:
                await held.enter_async_context(control.served(user, info, timeout_s=0))
                seats += 1
        return seats

    async with AsyncExitStack() as held:
        assert 300 < await seats_for(User("ann", (AUTHENTICATED,))) < 600, "49 are its own"
        assert await seats_for(User("system:node:n1", ("system:nodes", AUTHENTICATED))) >= 74

"""A running echo listener, and a grpcio channel to it."""

from collections.abc import AsyncIterator

import grpc
import grpc.aio
import pytest

from tests.unit.server.echo_listener import World


@pytest.fixture
async def world() -> AsyncIterator[World]:
    world = await World().start()
    yield world
    await world.listener.close(grace_s=0)


@pytest.fixture
async def channel(world: World) -> AsyncIterator[grpc.aio.Channel]:
    async with grpc.aio.insecure_channel(
        world.address, options=[("grpc.max_receive_message_length", -1)]
    ) as channel:
        yield channel

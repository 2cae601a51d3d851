"""The application for Starlette: `uvicorn asgi:app`."""

import asyncio
import json
import os
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import billing
from settings import NODE
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import Route

from kvstore.embed import AsyncNode


@asynccontextmanager
async def lifespan(_app: Starlette) -> AsyncIterator[dict[str, object]]:
    """Open the node, follow the configuration and campaign, for as long as this worker serves."""
    async with (
        AsyncNode(**NODE) as node,
        node.client.cache("config/") as config,
        asyncio.TaskGroup() as tasks,
    ):
        scheduler = tasks.create_task(billing.schedule_async(node.client, config))
        yield {"node": node, "config": config}
        scheduler.cancel()  # resigns, so that the next leader need not wait for the TTL


async def status(request: Request) -> Response:
    """Say who responds, and with which configuration."""
    name, is_paused = request.state.node.name, billing.is_paused(request.state.config)
    return JSONResponse({"replica": name, "worker": os.getpid(), "paused": is_paused})


async def order(request: Request) -> Response:
    """Store an order. The response means that a majority of the voters has it on disk."""
    item = (await request.body()).decode(errors="replace")
    await request.state.node.client.put(f"orders/{uuid.uuid4()}", json.dumps(item))
    return PlainTextResponse("ordered\n", 201)


async def outage(_request: Request, error: Exception) -> Response:
    """Report that the store did not respond. The request may have taken effect."""
    return PlainTextResponse(f"{error}\n", 503)


app = Starlette(
    routes=[Route("/", status), Route("/orders", order, methods=["POST"])],
    exception_handlers=dict.fromkeys(billing.OUTAGES, outage),
    lifespan=lifespan,
)

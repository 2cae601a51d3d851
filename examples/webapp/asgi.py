"""The application for Starlette: `uvicorn asgi:app`."""

import asyncio
import json
import os
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import billing
from settings import CART_TTL_S, NODE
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


async def cart(request: Request) -> Response:
    """Store or return a cart, which expires when nobody changes it."""
    client, key = request.state.node.client, f"carts/{request.path_params['name']}"
    if request.method == "PUT":
        await client.put(key, await request.body(), ttl=CART_TTL_S)
        return Response()
    stored = await client.get(key)
    return Response(status_code=404) if stored is None else PlainTextResponse(stored.value)


async def outage(_request: Request, error: Exception) -> Response:
    """Report that the store did not respond. The request may have taken effect."""
    return PlainTextResponse(f"{error}\n", 503)


app = Starlette(
    routes=[
        Route("/", status),
        Route("/orders", order, methods=["POST"]),
        Route("/carts/{name}", cart, methods=["GET", "PUT"]),
    ],
    exception_handlers=dict.fromkeys(billing.OUTAGES, outage),
    lifespan=lifespan,
)

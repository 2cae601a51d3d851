"""The application for Flask: `gunicorn wsgi:app`. gunicorn.conf.py starts its background work."""

import json
import os
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager

import billing
from flask import Flask, Response, request
from settings import CART_TTL_S, NODE

from kvstore.embed import Node

app = Flask(__name__)
node = Node(**NODE)  # all workers share one member, with or without --preload


@contextmanager
def background() -> Iterator[None]:
    """Follow the configuration and campaign. Threads do not survive a fork, so each worker must."""
    with node.client.cache("config/") as config:
        app.extensions["config"] = config
        election = node.client.election(billing.ELECTION)
        arguments = (node.client, election, config)
        scheduler = threading.Thread(target=billing.schedule, args=arguments, daemon=True)
        scheduler.start()
        yield
        election.cancel()  # resigns, so that the next leader need not wait for the TTL
        scheduler.join(timeout=10)


@app.get("/")
def status() -> dict[str, object]:
    """Say who responds, and with which configuration."""
    is_paused = billing.is_paused(app.extensions["config"])
    return {"replica": node.name, "worker": os.getpid(), "paused": is_paused}


@app.post("/orders")
def order() -> tuple[str, int]:
    """Store an order. The response means that a majority of the voters has it on disk."""
    item = request.get_data(as_text=True)
    node.client.put(f"orders/{uuid.uuid4()}", json.dumps(item))
    return "ordered\n", 201


@app.route("/carts/<name>", methods=["GET", "PUT"])
def cart(name: str) -> Response:
    """Store or return a cart, which expires when nobody changes it."""
    if request.method == "PUT":
        node.client.put(f"carts/{name}", request.get_data(), ttl=CART_TTL_S)
        return Response()
    stored = node.client.get(f"carts/{name}")
    return Response(status=404) if stored is None else Response(stored.value, mimetype="text/plain")


def outage(error: Exception) -> tuple[str, int]:
    """Report that the store did not respond. The request may have taken effect."""
    return f"{error}\n", 503


for kind in billing.OUTAGES:
    app.register_error_handler(kind, outage)

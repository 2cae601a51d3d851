"""Takes a replica out of the cluster for good. Run it with its variables, after its web server."""

from settings import NODE

from kvstore.embed import Node

Node(**NODE).leave()

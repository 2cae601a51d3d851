"""`Node("data")`: a durable store that opens no port."""

import pytest

from kvstore.embed import AsyncNode, Node, NodeClosed

pytestmark = pytest.mark.slow


async def test_what_one_node_wrote_is_there_for_the_next(tmp_path):
    with Node(tmp_path / "data") as node:
        node.client.put("k", "v")
    with pytest.raises(NodeClosed):
        node.client.get("k")

    async with AsyncNode(tmp_path / "data") as second:
        assert (await second.client.get("k")).value == b"v"

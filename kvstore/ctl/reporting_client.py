"""A client that keeps its last response, because etcdctl's formats print the protobuf message."""

from typing import TypeVar

from google.protobuf.message import Message

from kvstore.client.calls import Call
from kvstore.client.sync_admin import Admin

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")


class ReportingClient(Admin):
    """`response` is the message from which the last method decoded its result."""

    response: Message

    def exchange(self, call: Call[Reply, Result]) -> Reply:
        """Send a call, and keep its response."""
        self.response = reply = super().exchange(call)
        return reply

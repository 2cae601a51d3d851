"""`/version` and `/members` on the peer port, in etcd's JSON format."""

from functools import partial

from kvstore.member import Member
from kvstore.rpc.http.endpoints import VERSIONS
from kvstore.rpc.services.cluster import members
from kvstore.transport.http import Documents


def peer_documents(member: Member) -> Documents:
    """Return the documents that `member` serves over HTTP on its peer port."""
    return {"/version": lambda: VERSIONS, "/members": partial(_members, member)}


def _members(member: Member) -> object:
    found = []
    for one in members(member):
        optional = {
            "isLearner": one.isLearner,
            "name": one.name,
            "clientURLs": list(one.clientURLs),
        }
        present = {name: value for name, value in optional.items() if value}
        found.append({"id": one.ID, "peerURLs": list(one.peerURLs), **present})
    return found

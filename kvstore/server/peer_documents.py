"""HTTP on the peer port: etcd's `/version` and `/members`, and the status for other members' UI."""

from functools import partial

from kvstore.member import Member
from kvstore.rpc.gateway.protojson import dict_of
from kvstore.rpc.http.endpoints import VERSIONS
from kvstore.rpc.services.cluster import members
from kvstore.rpc.services.maintenance import status
from kvstore.transport.http import Documents

STATUS_PATH = "/kvstore/status"


def peer_documents(member: Member) -> Documents:
    """Return the documents that `member` serves over HTTP on its peer port."""
    return {
        "/version": lambda: VERSIONS,
        "/members": partial(_members, member),
        STATUS_PATH: partial(status_document, member),
    }


def status_document(member: Member) -> dict[str, object]:
    """Return the member's Status response in the gateway's JSON, without a revision."""
    response = status(member)
    response.header.cluster_id, response.header.member_id = member.config.cluster_id, member.id
    return dict_of(response)


def _members(member: Member) -> object:
    documents = []
    for peer in members(member):
        optional = {
            "isLearner": peer.isLearner,
            "isReadReplica": peer.isReadReplica,
            "name": peer.name,
            "clientURLs": list(peer.clientURLs),
        }
        present = {name: value for name, value in optional.items() if value}
        documents.append({"id": peer.ID, "peerURLs": list(peer.peerURLs), **present})
    return documents

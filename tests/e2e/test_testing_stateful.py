"""A consistency test passes only if there was something to check."""

import socket
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from hypothesis import settings
from hypothesis.stateful import rule

from kvstore.client import Tls
from kvstore.testing import Cluster
from kvstore.testing.stateful import SETTINGS, ConsistencyTest, NothingJudged, run_consistency_test
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from tests.support.clusters.process import KVSTORED, READY_LINE, MemberProcess, Place
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

FEW = settings(SETTINGS, max_examples=2, stateful_step_count=2, database=None)
USER, PASSWORD = "root", "secret"


class Writes(ConsistencyTest):
    timeout_s = 30.0

    @rule()
    def write(self) -> None:
        self.begin("ann", lambda client: client.put(self.prefix + "k", "v"))


class WritesWithBothClients(Writes):
    expected_errors = ()

    @rule()
    def write(self) -> None:
        super().write()
        self.begin_async("bob", lambda client: client.put(self.prefix + "k", "w"))


@pytest.fixture(scope="module")
def with_users() -> Iterator[Cluster]:
    with Cluster(1, flags=("--bcrypt-cost=4",), user=(USER, PASSWORD)) as cluster:
        with grpc.insecure_channel(cluster.endpoints[0]) as channel:
            auth = rpc_pb2_grpc.AuthStub(channel)
            auth.UserAdd(rpc_pb2.AuthUserAddRequest(name=USER, password=PASSWORD))
            auth.UserGrantRole(rpc_pb2.AuthUserGrantRoleRequest(user=USER, role="root"))
            auth.AuthEnable(rpc_pb2.AuthEnableRequest())
        yield cluster


def test_it_fails_before_the_first_example_if_no_server_listens() -> None:
    class Impatient(ConsistencyTest):
        timeout_s = 0.05

        @rule()
        def anything(self) -> None:
            raise AssertionError("an example was started")

    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        endpoint = f"127.0.0.1:{unused.getsockname()[1]}"
        with pytest.raises(NothingJudged, match=f"no response from {endpoint}"):
            run_consistency_test(Impatient, endpoint, settings=FEW)


def test_it_fails_with_the_reason_if_every_call_is_refused(with_users: Cluster) -> None:
    with pytest.raises(NothingJudged, match=r"no call succeeded.*user name is empty.*`user=`"):
        run_consistency_test(Writes, with_users.endpoints, settings=FEW)


def test_more_examples_run_if_the_first_few_happen_to_make_no_call(with_users: Cluster) -> None:
    started: set[str] = set()

    class Late(ConsistencyTest):
        timeout_s = 30.0

        @rule()
        def write_from_the_fourth_example_on(self) -> None:
            started.add(self.prefix)
            if len(started) > 3:
                self.do("ann", lambda client: client.put("k", "v"))

    run_consistency_test(Late, with_users, settings=FEW)
    assert len(started) in {4, 5}


def test_it_fails_if_its_rules_make_no_call(with_users: Cluster) -> None:
    class Idle(ConsistencyTest):
        @rule()
        def nothing(self) -> None:
            pass

    with pytest.raises(NothingJudged, match="no call was recorded"):
        run_consistency_test(Idle, with_users, settings=FEW)


def test_workers_log_in_as_the_given_user(with_users: Cluster) -> None:
    run_consistency_test(
        WritesWithBothClients, with_users.endpoints, settings=FEW, user=USER, password=PASSWORD
    )


def test_workers_log_in_as_the_user_of_their_cluster(with_users: Cluster) -> None:
    run_consistency_test(WritesWithBothClients, with_users, settings=FEW)


def test_workers_connect_with_the_given_certificates(tmp_path: Path) -> None:
    files = TlsFiles(tmp_path)
    certificate, key = files.pair("client")
    tls = Tls.from_files(ca=files.path("ca"), certificate=certificate, key=key)
    client, peer = free_ports(2)
    url = f"https://127.0.0.1:{client}"
    member = MemberProcess(
        KVSTORED,
        Place(name="m", directory=tmp_path, client_port=client, peer_port=peer),
        [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", *files.server_flags()],
    )
    member.start()
    try:
        member.wait_for_log(READY_LINE)
        run_consistency_test(WritesWithBothClients, url, settings=FEW, tls=tls)
    finally:
        member.kill()

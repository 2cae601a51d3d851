"""Rate limits and caps on real processes: the commands, every way in, and what they survive."""

import json
import shutil
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from kvstore.base.errors import TooManyRequests
from kvstore.client import (
    EVERYTHING,
    CapExceeded,
    Client,
    ClusterVersionTooLow,
    RateLimit,
    Timing,
    Tls,
)
from kvstore.ctl.commands import run
from kvstore.wire.pb import rpc_pb2, v3lock_pb2
from tests.support.clients.any_rpc import AnyRpc
from tests.support.clusters.process import KVSTORED, READY_LINE, ClusterProcess, wait_until
from tests.support.clusters.restored import QUICK, restored_kvstore
from tests.support.tls.files import TlsFiles
from tests.support.tools.commands import ctl

pytestmark = pytest.mark.slow

ROOT = {"user": "root", "password": "secret", "timing": Timing(timeout_s=60)}
NOISY = {**ROOT, "user": "noisy"}
LIMITS = (RateLimit("noisy", 50, 1024),)


def as_root(member, *words, code=0):
    options = (f"--endpoints={member.endpoint}", "--user=root:secret", "--command-timeout=60s")
    return ctl(*options, *words, code=code)


def add_users(client):
    client.role_add("all")
    client.role_grant_permission("all", EVERYTHING, "readwrite")
    for user, role in (("root", "root"), ("noisy", "all")):
        client.user_add(user, "secret")
        client.user_grant_role(user, role)
    client.auth_enable()


def go_into_debt(member, tls):
    """Read a large value over TLS until the member refuses it."""
    certificate, key = tls.pair("client")
    secured = Tls.from_files(ca=tls.path("ca"), certificate=certificate, key=key)
    with Client(member.secured_endpoint, tls=secured, **NOISY) as noisy:

        def is_refused():
            try:
                noisy.get("large")
            except TooManyRequests:
                return True
            return False

        wait_until(is_refused, 60, "the limit does not hold")


def check_every_way_in(member):
    with closing(AnyRpc(member.endpoint)) as rpc, ThreadPoolExecutor() as pool:
        login = rpc_pb2.AuthenticateRequest(name="noisy", password="secret")
        token = rpc.call("/etcdserverpb.Auth/Authenticate", login).message.token
        calls = [
            pool.submit(rpc.call, path, request, (("token", token),))
            for path, request in (
                ("/v3lockpb.Lock/Lock", v3lock_pb2.LockRequest(name=b"lock")),
                ("/etcdserverpb.KV/RangeStream", rpc_pb2.RangeRequest(key=b"large")),
                ("/etcdserverpb.KV/Put", rpc_pb2.PutRequest(key=b"k")),
            )
        ]
        url = f"http://{member.endpoint}/v3/kv/range"
        request = urllib.request.Request(url, b'{"key": "aw=="}', {"Authorization": token})
        with pytest.raises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(request, timeout=60)
        with refusal.value as response:
            assert json.load(response)["message"] == TooManyRequests.message
            assert response.status == 429
        decisions = {call.result().decision for call in calls}
        assert decisions == {("RESOURCE_EXHAUSTED", TooManyRequests.message)}
    assert member.metric("kvstore_rate_limit_refused_total") == 5
    assert member.metric("kvstore_rate_limit_slowed_total") == 5


def test_the_life_of_a_limit(tmp_path):
    tls, backup = TlsFiles(tmp_path), tmp_path / "backup"
    with ClusterProcess(KVSTORED, 1, flags=["--bcrypt-cost=4"], tls=tls) as cluster:
        voter, replica = cluster.members[0], cluster.outsider("replica")
        with Client(voter.endpoint) as client:
            client.member_add(replica.peer_url, read_replica=True)
            client.put("large", bytes(1_000_000))
            hashed = client.hash_kv().hash
            add_users(client)
        said = as_root(voter, "limit", "set", "noisy", "--requests=50", "--bytes=1KiB")
        assert said == "noisy: 50 requests/s and 1.0 kB/s on each member\n"
        cluster.start()
        voter.kill()
        replica.kill()
        voter.start()
        voter.wait_for_log(READY_LINE)
        shutil.rmtree(replica.data_dir)
        replica.start()
        replica.wait_for_log(READY_LINE)

        assert as_root(replica, "limit", "list") == said
        go_into_debt(replica, tls)
        check_every_way_in(replica)
        assert "noisy has slowed 5 and refused 5" in as_root(voter, "top", "--clients", "--once")
        with Client(voter.endpoint, **NOISY) as noisy:
            assert noisy.get("large"), "each member has its own budget"
        as_root(voter, "snapshot", "save", str(backup))

        assert as_root(voter, "limit", "remove", "noisy") == "noisy: no limit\n"
        with Client(replica.endpoint, **NOISY) as noisy, Client(replica.endpoint, **ROOT) as root:
            assert (root.rate_limit_list(), root.hash_kv().hash) == ((), hashed)
            assert noisy.get("large")

    with restored_kvstore(backup) as restored, Client(restored.endpoints, **ROOT) as root:
        assert root.rate_limit_list() == LIMITS


def test_the_life_of_caps(tmp_path):
    flags, backup = [*QUICK, "--bcrypt-cost=4"], tmp_path / "backup"
    listed = 'noisy: 1 of 1 leases\nprefix "k": 1 of 5 keys, 7 B of 7 B\n'
    with ClusterProcess(KVSTORED, 1, flags=flags) as cluster:
        (member,) = cluster.members
        with Client(member.endpoint) as client:
            client.put("k1", bytes(50_000))
            client.cap_prefix("k", keys=1)
            assert client.cap_list()[0].size_bytes == 50_002
            client.put("k1", "value")
            url = f"http://{member.endpoint}/v3/kv/put"
            with pytest.raises(urllib.error.HTTPError) as refusal:
                urllib.request.urlopen(url, b'{"key": "aw=="}', timeout=60)
            with refusal.value as response:
                assert "prefix 'k' may have 1 keys" in json.load(response)["message"]
                assert response.status == 429
            add_users(client)
        as_root(member, "limit", "cap", "--prefix", "k", "--keys=5", "--bytes=7")
        assert as_root(member, "limit", "cap", "noisy", "--leases=1") == "noisy: 0 of 1 leases\n"
        with Client(member.endpoint, **NOISY) as noisy:
            lease = noisy.grant(600).lease_id
        member.kill()
        cluster.start()
        assert as_root(member, "limit", "list") == listed
        as_root(member, "snapshot", "save", str(backup))
        assert as_root(member, "limit", "uncap", "--prefix", "k") == 'prefix "k": no cap\n'
        as_root(member, "limit", "uncap", "--prefix", "k", code=1)

    with restored_kvstore(backup) as restored, Client(restored.endpoints, **NOISY) as noisy:
        with pytest.raises(CapExceeded, match="7 bytes"):
            noisy.put("k1", "longer")
        with pytest.raises(CapExceeded, match="1 leases"):
            noisy.grant(600)
        noisy.revoke(lease)
        noisy.put("k1", "less", lease=noisy.grant(600).lease_id)


@pytest.mark.parametrize("options", [[], ["--keys=1"], ["--prefix", "--leases=1"]])
def test_a_cap_that_does_not_fit_its_subject_is_refused_before_connecting(options, capsys):
    assert run(["limit", "cap", "noisy", *options]) != 0
    assert "--keys or --bytes with --prefix" in capsys.readouterr().err


def test_limits_need_cluster_version_4():
    flags = [*QUICK, "--cluster-version-max=3"]
    with ClusterProcess(KVSTORED, 1, flags=flags) as cluster, Client(cluster.endpoints) as client:
        client.user_add("noisy", "secret")
        with pytest.raises(ClusterVersionTooLow, match="rate limits need cluster version 4"):
            client.rate_limit_set("noisy", requests_per_s=1)
        assert client.rate_limit_list() == ()


@pytest.mark.parametrize(
    ("options", "said"),
    [([], "needs --requests"), (["--bytes=0.1"], "such as 500kB"), (["--requests=0"], "range")],
)
def test_a_limit_without_a_rate_is_refused_before_connecting(options, said, capsys):
    assert run(["limit", "set", "noisy", *options]) != 0
    assert said in capsys.readouterr().err

"""A server sees the identity that a kubeconfig describes: the same from us as from kubectl."""

import asyncio
import json
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from kvstore_kube.informer import (
    BadKubeconfig,
    CredentialPluginFailed,
    HttpApi,
    Unreachable,
    credential_plugin,
    from_kubeconfig,
)
from kvstore_kube.launcher import pki
from kvstore_kube.launcher.controls import Report
from tests.support.kube.kubectl import kubectl_program

VERSION = "client.authentication.k8s.io/v1"
KUBECTL = kubectl_program() or "kubectl"
pytestmark = pytest.mark.slow


def printed(**status: str) -> str:
    return json.dumps({"apiVersion": VERSION, "kind": "ExecCredential", "status": status})


def plugin(script: str, **more: object) -> dict[str, Any]:
    section = {"apiVersion": VERSION, "interactiveMode": "Never", "command": "./plugin"}
    return {"exec": section | {"args": [script]} | more}


@pytest.fixture(scope="module")
def files() -> dict[str, bytes]:
    ca = pki.Authority.make()
    server, user = ca.server(["api.invalid"]), ca.user("ann", [])
    pair = printed(clientCertificateData=user.certificate.decode(), clientKeyData=user.key.decode())
    return {
        "ca": ca.pair.certificate,
        "server": server.certificate + server.key,
        "crt": user.certificate,
        "key": user.key,
        "token": b"filed\n",
        "plugin": b'#!/bin/sh\ncd "${0%/*}" && echo >>runs && eval "$1"\n',
        "pair.json": pair.encode(),
        "token.json": printed(token="printed").encode(),
        "expired.json": printed(token="old", expirationTimestamp="2001-01-01T00:00:00Z").encode(),
    }


class Site:
    """A server that responds with the identity of each request, and a kubeconfig's directory."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.port = 0

    async def handle(self, request: web.BaseRequest) -> web.Response:
        seen = [
            f"{name.lower()}: {value}"
            for name, value in request.headers.items()
            if name.startswith(("Authorization", "Impersonate"))
        ]
        if certificate := request.get_extra_info("peercert"):
            seen.append(f"certificate: {certificate['subject'][-1][0][1]}")
        return web.json_response(
            {"seen": sorted(seen)}, status=401 if request.path == "/401" else 200
        )

    def kubeconfig(self, user: dict[str, Any], cluster: dict[str, Any] | None = None) -> Path:
        trusted = {"certificate-authority": "ca", "tls-server-name": "api.invalid"}
        cluster = {"server": f"https://127.0.0.1:{self.port}"} | trusted | (cluster or {})
        config = {
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "clusters": [{"name": "a", "cluster": cluster}],
            "users": [{"name": "a", "user": user}],
        }
        (self.folder / "config").write_text(json.dumps(config))
        return self.folder / "config"

    def read(self, name: str) -> str:
        return (self.folder / name).read_text()


@pytest.fixture
async def site(tmp_path: Path, files: dict[str, bytes]) -> AsyncIterator[Site]:
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "plugin").chmod(0o755)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=tmp_path / "ca")
    tls.load_cert_chain(tmp_path / "server")
    tls.verify_mode = ssl.CERT_OPTIONAL
    site = Site(tmp_path)
    runner = web.ServerRunner(web.Server(site.handle))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    site.port = runner.addresses[0][1]
    yield site
    await runner.cleanup()


async def by_us(path: Path) -> Any:
    async with HttpApi(from_kubeconfig(path), field_manager="test") as api:
        return (await api.raw("/who"))["seen"]


async def by_controls(path: Path) -> Any:
    return json.loads(await asyncio.to_thread(Report(lambda: from_kubeconfig(path)).text))["seen"]


async def by_kubectl(path: Path) -> Any:
    process = await asyncio.create_subprocess_exec(
        *(KUBECTL, f"--kubeconfig={path}", "get", "--raw=/who"),
        stdout=asyncio.subprocess.PIPE,
        env={"PATH": os.environ["PATH"], "HOME": str(path.parent)},
    )
    return json.loads((await process.communicate())[0])["seen"]


clients = pytest.mark.parametrize(
    "send", [by_us, by_controls, pytest.param(by_kubectl, marks=pytest.mark.needs(KUBECTL))]
)


@clients
@pytest.mark.parametrize(
    ("user", "expected"),
    [
        ({"token": "a", "tokenFile": "token"}, ["authorization: Bearer filed"]),
        ({"username": "a", "password": "b"}, ["authorization: Basic YTpi"]),
        (
            plugin("cat $FILE", env=[{"name": "FILE", "value": "token.json"}]),
            ["authorization: Bearer printed"],
        ),
        (plugin("cat pair.json"), ["certificate: ann"]),
        (plugin("exit 1") | {"token": "a"}, ["authorization: Bearer a"]),
        (
            plugin("exit 1") | {"client-certificate": "crt", "client-key": "key"},
            ["certificate: ann"],
        ),
        (
            {"token": "a", "as": "bob", "as-uid": "7", "as-groups": ["x", "y"]}
            | {"as-user-extra": {"a.b/c": ["d"]}},
            [
                "authorization: Bearer a",
                "impersonate-extra-a.b%2fc: d",
                "impersonate-group: x",
                "impersonate-group: y",
                "impersonate-uid: 7",
                "impersonate-user: bob",
            ],
        ),
    ],
)
async def test_the_server_sees_the_user(
    site: Site, send: Any, user: dict[str, Any], expected: list[str]
) -> None:
    assert await send(site.kubeconfig(user)) == expected


@clients
async def test_a_plugin_is_told_of_the_cluster(site: Site, send: Any) -> None:
    user = plugin('echo "$KUBERNETES_EXEC_INFO" >info; cat token.json', provideClusterInfo=True)
    extension = {"name": "client.authentication.k8s.io/exec", "extension": {"zone": 3}}
    await send(site.kubeconfig(user, {"extensions": [extension]}))
    info = json.loads(site.read("info"))
    assert info["spec"]["cluster"].pop("certificate-authority-data")
    cluster = {"server": f"https://127.0.0.1:{site.port}", "tls-server-name": "api.invalid"}
    spec = {"interactive": False, "cluster": cluster | {"config": {"zone": 3}}}
    assert info == {"kind": "ExecCredential", "apiVersion": VERSION, "spec": spec}


@clients
async def test_requests_go_through_the_proxy(site: Site, send: Any) -> None:
    heads = []

    async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        with closing(sink), suppress(ConnectionError):
            while data := await source.read(1 << 16):
                sink.write(data)

    async def tunnel(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        responses, requests = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(copy(reader, requests), copy(responses, writer))

    async with (
        asyncio.TaskGroup() as tasks,
        await asyncio.start_server(
            lambda *ends: tasks.create_task(tunnel(*ends)), "127.0.0.1", 0
        ) as proxy,
    ):
        url = f"http://a:b@127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        assert await send(site.kubeconfig({"token": "secret"}, {"proxy-url": url})) == [
            "authorization: Bearer secret"
        ]
    assert b"Basic YTpi" in heads[0]
    assert b"secret" not in heads[0]


async def test_a_server_with_another_name_is_not_trusted(site: Site) -> None:
    with pytest.raises(Unreachable, match=r"not valid for 'other\.invalid'"):
        await by_us(site.kubeconfig({}, {"tls-server-name": "other.invalid"}))


async def test_a_plugin_runs_again_after_a_refusal_or_an_expiry(site: Site) -> None:
    connection = from_kubeconfig(site.kubeconfig(plugin("cat token.json")))
    async with HttpApi(connection, field_manager="test") as api:

        async def runs_after(*paths: str) -> int:
            await asyncio.gather(*map(api.raw, paths), return_exceptions=True)
            return len(site.read("runs"))

        assert await runs_after("/", "/", "/401") == 1
        assert await runs_after("/", "/", "/401") == 2
        (site.folder / "token.json").unlink()
        assert await runs_after("/", "/", "/") == 3  # they share the failure
        (site.folder / "expired.json").rename(site.folder / "token.json")
        assert await api.raw("/") == {"seen": ["authorization: Bearer old"]}
        assert await runs_after("/") == 5


@pytest.mark.parametrize(
    ("user", "message"),
    [
        (plugin("echo session expired >&2; exit 3"), "status 3: session expired. Run it in a"),
        (plugin("", command="./missing", installHint="Ask Ann."), "cannot be started.*Ask Ann"),
        (plugin("", interactiveMode="Always"), "needs a terminal"),
        (plugin("(sleep 0.05; echo late) >&2 & exit 3"), "status 3: late"),
        (plugin("read password"), "exited with status 1"),
        (plugin("echo SECRET"), "no valid ExecCredential"),
        (plugin("echo []"), "its kind is not"),
        (plugin("cat token.json", apiVersion=f"{VERSION}beta1"), "its apiVersion is not"),
        (plugin(f"echo '{printed()}'"), "neither a token nor a certificate"),
        (plugin(f"echo '{printed(clientKeyData='SECRET')}'"), "holds no certificate"),
        (plugin("yes"), "printed more than"),
    ],
)
async def test_a_failing_plugin_is_named_with_the_cause(
    site: Site, user: dict[str, Any], message: str
) -> None:
    with pytest.raises(CredentialPluginFailed, match=f"credential plugin /.*{message}") as failed:
        await by_us(site.kubeconfig(user))
    assert "SECRET" not in str(failed.value)


async def test_a_plugin_that_hangs_is_ended(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(credential_plugin, "TIMEOUT_S", 0.1)
    with pytest.raises(CredentialPluginFailed, match="did not finish in"):
        await by_us(site.kubeconfig(plugin("sleep 600")))


@pytest.mark.parametrize(
    ("user", "cluster", "field"),
    [
        ({"auth-provider": {"name": "oidc"}}, {}, "auth-provider"),
        ({"as-groups": ["a"]}, {}, "need `as`"),
        ({"as": ["a"]}, {}, "as must be"),
        ({"as": "a", "as-groups": "b"}, {}, "as-groups must be"),
        ({"client-certificate": "crt"}, {}, "client-key"),
        ({"exec": {}}, {}, "exec has no command"),
        (plugin("", apiVersion="v1"), {}, "exec.apiVersion"),
        (plugin("", env={"A": "b"}), {}, "exec.env"),
        ({}, {"proxy-url": "socks5://127.0.0.1:1"}, "proxy-url"),
        ({}, {"certificate-authority-data": "a"}, "certificate-authority-data"),
    ],
)
async def test_what_cannot_be_honored_is_refused_by_name(
    site: Site, user: dict[str, Any], cluster: dict[str, Any], field: str
) -> None:
    with pytest.raises(BadKubeconfig, match=field):
        from_kubeconfig(site.kubeconfig(user, cluster))


async def test_a_certificate_is_used_in_place_of_an_auth_provider(site, caplog):
    user = {"auth-provider": {"name": "oidc"}, "client-certificate": "crt", "client-key": "key"}
    assert await by_us(site.kubeconfig(user)) == ["certificate: ann"]
    assert "auth-provider is not supported" in caplog.text

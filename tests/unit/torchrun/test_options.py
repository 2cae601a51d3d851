"""The options of the torchrun backend, and its entry point."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from kvstore.client import InvalidSettings
from kvstore.torchrun.options import parse
from tests.support.readme import ROOT
from tests.support.tls.files import TlsFiles


def test_the_defaults() -> None:
    options = parse("a:1,b:2", {"timeout": 900}, {})  # torchrun always adds this option
    assert (options.prefix, options.ttl_s) == ("/torchrun/", 300)
    assert options.client["endpoints"] == ("a:1", "b:2")
    assert (options.client["tls"], options.client["user"]) == (None, None)
    assert options.client["timing"].timeout_s == 60


def test_options_take_precedence_over_variables() -> None:
    variables = {"ETCDCTL_ENDPOINTS": "c:3", "ETCDCTL_USER": "u", "ETCDCTL_PASSWORD": "secret"}
    conf = {"user": "trainer", "ttl": "7", "read_timeout": 9, "key_prefix": "/team"}
    options = parse("a:1", conf, variables)
    assert (options.prefix, options.ttl_s, options.client["timing"].timeout_s) == ("/team", 7, 9)
    assert (options.client["user"], options.client["password"]) == ("trainer", "secret")
    assert options.client["endpoints"] == ("a:1",)
    assert parse("", {}, variables).client["endpoints"] == ("c:3",)
    assert "secret" not in repr(options)


def test_tls(tmp_path: Path) -> None:
    assert parse("a:1", {"protocol": "HTTPS"}, {}).client["tls"] is not None
    files = TlsFiles(tmp_path)
    paths = (files.path("ca"), *files.pair("client"))
    conf = dict(zip(("ca_cert", "ssl_cert", "ssl_cert_key"), paths, strict=True))
    tls = parse("a:1", conf, {}).client["tls"]
    assert tls is not None
    assert [tls.ca, tls.certificate, tls.key] == [Path(path).read_bytes() for path in paths]


@pytest.mark.parametrize(
    ("conf", "message"),
    [
        ({"cacert": "ca.pem"}, "unknown option cacert; the options are ca_cert, "),
        ({"ttl": "5m"}, "ttl must be a positive number of seconds, not '5m'"),
        ({"read_timeout": "0"}, "read_timeout must be a positive"),
        ({"protocol": "grpc"}, "protocol must be http or https"),
        ({"user": "trainer"}, '"trainer" has no password: set ETCDCTL_PASSWORD'),
        ({"ca_cert": "missing.pem"}, "missing.pem: No such file"),
    ],
)
def test_a_mistake_is_named(conf: dict[str, str], message: str) -> None:
    with pytest.raises((ValueError, InvalidSettings), match=message):
        parse("a:1", conf, {})


@pytest.mark.slow
def test_registering_the_backend_imports_neither_torch_nor_the_client() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    module, function = project["entry-points"]["torchrun.handlers"]["kvstore"].split(":")
    program = (
        f"import sys; from {module} import {function}; assert callable({function}())\n"
        "print(*sorted(name for name in sys.modules if name.startswith(('kvstore', 'torch'))))"
    )
    loaded = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)
    assert loaded.split() == ["kvstore", "kvstore.torchrun"]

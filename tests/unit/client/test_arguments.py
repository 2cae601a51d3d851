"""Ordinary mistakes in a client's arguments fail at once, with an error that names them."""

import copy
import pickle
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from kvstore.client import AsyncClient, Client, InvalidSettings, Timing, Tls, Version, prefix
from tests.support.simulated.virtual_store import VirtualStore, simulate

NOWHERE = "unix:/nonexistent"


@pytest.mark.parametrize("half", ["certificate", "key"])
def test_half_of_a_key_pair_is_rejected(half: str) -> None:
    """grpcio would abort the process."""
    settings: dict[str, Any] = {half: b"PEM"}
    with pytest.raises(ValueError, match="both a certificate and its key"):
        Tls(**settings)


@pytest.mark.parametrize("variable", ["ETCDCTL_CERT", "ETCDCTL_KEY"])
def test_half_of_a_key_pair_in_the_environment_is_rejected(variable: str, tmp_path: Path) -> None:
    (file := tmp_path / "half.pem").write_text("PEM")
    environment = {"HOME": str(tmp_path), "ETCDCTL_ENDPOINTS": NOWHERE, variable: str(file)}
    with pytest.raises(InvalidSettings, match=r"half\.pem: .*both a certificate and its key"):
        Client.from_env(environment=environment)


def test_the_private_key_stays_out_of_logs() -> None:
    assert "secret" not in repr(Tls(certificate=b"PEM", key=b"secret"))


MISTAKES: dict[str, Callable[[Any], object]] = {
    "ca takes PEM bytes, not str: for a path, use Tls.from_files": lambda wrong: Tls(ca=wrong),
    "tls must be a Tls": lambda wrong: Client(NOWHERE, tls=wrong),
    "timing must be a Timing": lambda wrong: Client(NOWHERE, timing=wrong),
    "timeout_s must be a number of seconds": lambda wrong: Timing(timeout_s=wrong),
    "a timeout must be a number of seconds": lambda wrong: Client(NOWHERE).within(wrong),
    "^timeout must be a number": lambda wrong: Client(NOWHERE).watch("k", timeout=wrong),
    "^timeout must be a number of": lambda wrong: Client(NOWHERE).lock("k", timeout=wrong),
    "ttl must be an int": lambda wrong: Client(NOWHERE).lock("k", ttl=wrong),
}


@pytest.mark.parametrize("message", MISTAKES)
def test_an_argument_of_the_wrong_type_is_named(message: str) -> None:
    with pytest.raises(TypeError, match=message):
        MISTAKES[message]("5")


def test_a_port_is_not_an_endpoint() -> None:
    address: Any = ("host.invalid", 1)
    with pytest.raises(TypeError, match='such as "host:2379", not int'):
        Client(address)


def test_mistakes_in_transact_and_catch_up_are_named() -> None:
    async def scenario(store: VirtualStore) -> None:
        client: Any = store.client()
        with pytest.raises(TypeError, match="conditions must be a list"):
            await client.transact(lambda tx: tx.get("k"), conditions=Version("k") == 0)
        async with client.cache("k") as cache:
            with pytest.raises(TypeError, match="revision must be an int, not PutResult"):
                await cache.catch_up(await client.put("k", "v"))

    simulate(scenario)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_client_says_why_it_cannot_be_pickled(kind: type[Client | AsyncClient]) -> None:
    client = kind(NOWHERE).namespace("a/")
    with pytest.raises(TypeError, match="create a client in the other process"):
        pickle.dumps(client)
    assert copy.copy(client).key_prefix == b"a/"


@pytest.mark.parametrize("ttl", [0, -3, None])
@pytest.mark.parametrize("recipe", ["lock", "election", "gate", "queue"])
def test_a_recipe_needs_a_positive_ttl(recipe: str, ttl: Any) -> None:
    with Client("store.invalid:1") as client, pytest.raises(ValueError, match=f"ttl is {ttl}"):
        getattr(client, recipe)("name", ttl=ttl)


@pytest.mark.parametrize(
    ("mistake", "error", "message"),
    [
        (lambda _: Client([]), ValueError, "at least one endpoint"),
        (lambda _: Timing(member_list_interval_s=0), ValueError, "or None to turn it off"),
        (lambda client: client.queue(""), ValueError, "name of a queue must not be empty"),
        (lambda client: list(client.scan("k", page_size=0)), ValueError, "at least 1, not 0"),
        (lambda client: client.revision_at("noon"), TypeError, "a datetime, not str"),
        (lambda client: client.defragment(""), ValueError, "name the endpoint"),
        (
            lambda client: client.member_add("http://m2.invalid", learner=True, read_replica=True),
            ValueError,
            "either a learner or a read replica",
        ),
        (lambda client: client.transact(lambda tx: tx.get("")), ValueError, "must not be empty"),
        (lambda client: client.transact(lambda tx: tx.get(prefix("k"))), TypeError, "one key"),
    ],
)
def test_a_wrong_value_fails_before_any_request(
    mistake: Callable[[Client], object], error: type[Exception], message: str
) -> None:
    with Client(NOWHERE) as client, pytest.raises(error, match=message):
        mistake(client)


def test_two_passwords_in_the_environment_are_rejected_and_not_shown(tmp_path: Path) -> None:
    environment = {
        "XDG_CONFIG_HOME": str(tmp_path),
        "ETCDCTL_ENDPOINTS": NOWHERE,
        "ETCDCTL_USER": "ann:secret1",
        "ETCDCTL_PASSWORD": "secret2",
    }
    with pytest.raises(InvalidSettings, match=r"ETCDCTL_USER .* ETCDCTL_PASSWORD") as raised:
        Client.from_env(environment=environment)
    assert "secret" not in str(raised.value)

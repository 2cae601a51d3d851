"""Garbage collection and namespace deletion, under delayed watches and failing writes."""

import asyncio
import os
import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.controllers.garbage_collection.namespaces import NamespaceController
from kvstore_kube.controllers.identity.root_ca_publisher import RootCertificateController
from kvstore_kube.controllers.identity.service_accounts import ServiceAccountsController
from kvstore_kube.informer.api import DeleteOptions, ref_to
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.resources import (
    CONFIG_MAPS,
    NAMESPACES,
    PODS,
    REPLICA_SETS,
    SERVICE_ACCOUNTS,
)
from kvstore_kube.kube_api.accessors import uid_of
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at
from kvstore_kube.kube_api.resource import Resource
from tests.support.controllers.collector import FollowingCollector
from tests.support.controllers.world import World

FULL = bool(os.environ.get("KVSTORE_FULL"))
SCENARIOS = settings(max_examples=300 if FULL else 20, deadline=None)
FOLLOWED = (REPLICA_SETS, PODS, CONFIG_MAPS)


async def discover() -> Sequence[Resource]:
    return [*FOLLOWED, SERVICE_ACCOUNTS]


@contextmanager
def collecting() -> Iterator[World]:
    with World(
        lambda environment: [FollowingCollector(environment, (*FOLLOWED, NAMESPACES))]
    ) as world:
        yield world


def thing(resource: Resource, name: str, *owners: JsonObject, blocks: bool = False) -> JsonObject:
    references = [
        {
            "apiVersion": owner["apiVersion"],
            "kind": owner["kind"],
            "name": owner["metadata"]["name"],
            "uid": uid_of(owner),
            "blockOwnerDeletion": blocks,
        }
        for owner in owners
    ]
    metadata = {"namespace": "default", "name": name, "ownerReferences": references}
    return {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": metadata}


def everything(world: World) -> dict[str, JsonObject]:
    return {uid_of(obj): obj for resource in FOLLOWED for obj in world.api.objects(resource)}


def happen(world: World, rng: random.Random, count: int) -> None:
    """Create objects with current or former owners, and delete some with each policy."""

    def fault(_verb: str, _resource: object) -> str:
        return rng.choice([""] * 8 + ["refuse", "lose"])

    ever: list[JsonObject] = []
    for number in range(count):
        choice = rng.randrange(1 << 16)
        world.api.fault = lambda _verb, _resource: ""
        match rng.randrange(8):
            case 0 | 1:
                owners = rng.sample(ever, min(len(ever), rng.choice([0, 1, 1, 2])))
                resource = rng.choice(FOLLOWED)
                obj = thing(resource, f"o{number}", *owners, blocks=bool(choice & 1))
                ever.append(world.api.put(resource, obj))
            case 2 if present := everything(world):
                obj = rng.choice(list(present.values()))
                resource = next(each for each in FOLLOWED if each.kind == obj["kind"])
                policy = rng.choice(["Background", "Foreground", "Orphan"])
                deleting = world.api.delete(
                    ref_to(resource, obj), DeleteOptions(propagation=policy)
                )
                asyncio.run(deleting)
            case 3 if choice % 8 == 0:
                world.restart()
            case 4 | 5:
                world.deliver(choice)
            case _:
                world.api.fault = fault
                world.work(choice)


@pytest.mark.slow
@SCENARIOS
@given(seed=st.integers(0, 1 << 32))
def test_an_object_is_collected_exactly_when_it_has_no_owner_left(seed: int) -> None:
    with collecting() as world:
        happen(world, random.Random(seed), 120)
        world.settle()
        present = everything(world)
        for obj in present.values():
            owners = list_at(obj, "metadata", "ownerReferences")
            assert not owners or any(string_at(owner, "uid") in present for owner in owners)
            assert not string_at(obj, "metadata", "deletionTimestamp"), "it waits for nothing"


def test_background_deletion_removes_the_dependents() -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        middle = world.api.put(PODS, thing(PODS, "middle", owner))
        world.api.put(CONFIG_MAPS, thing(CONFIG_MAPS, "leaf", middle))
        world.settle()
        asyncio.run(world.api.delete(ref_to(REPLICA_SETS, owner)))
        world.settle()
        assert not everything(world)


def test_foreground_deletion_removes_the_owner_last() -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        world.api.put(PODS, thing(PODS, "held", owner, blocks=True))
        world.settle()
        world.api.writes.clear()
        options = DeleteOptions(propagation="Foreground")
        asyncio.run(world.api.delete(ref_to(REPLICA_SETS, owner), options))
        world.settle()
        ended = [
            key for verb, _, key in world.api.writes if verb in ("delete", "finalize", "remove")
        ]
        assert ended[-2:] == ["default/held", "default/owner"]


def test_orphans_remain_and_lose_their_owner_reference() -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        world.api.put(PODS, thing(PODS, "kept", owner))
        world.settle()
        options = DeleteOptions(propagation="Orphan")
        asyncio.run(world.api.delete(ref_to(REPLICA_SETS, owner), options))
        world.settle()
        assert not world.api.objects(REPLICA_SETS)
        assert list_at(world.api.objects(PODS)[0], "metadata", "ownerReferences") == []


def test_a_cluster_scoped_object_with_a_namespaced_owner_is_not_collected() -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        whole = thing(NAMESPACES, "whole", owner)
        del whole["metadata"]["namespace"]
        world.api.put(NAMESPACES, whole)
        world.settle()
        assert world.api.objects(NAMESPACES)
        assert ("whole", "OwnerRefInvalidNamespace") in [note[:2] for note in world.recorder.events]


def test_an_owner_may_be_named_by_any_version() -> None:
    with collecting() as world:
        owner = world.api.put(REPLICA_SETS, thing(REPLICA_SETS, "owner"))
        older = owner | {"apiVersion": "apps/v1beta2"}
        world.api.put(PODS, thing(PODS, "kept", older))
        world.settle()
        assert world.api.objects(PODS)
        asyncio.run(world.api.delete(ref_to(REPLICA_SETS, owner)))
        world.settle()
        assert not world.api.objects(PODS)


@SCENARIOS
@given(seed=st.integers(0, 1 << 32))
def test_deleting_a_namespace_deletes_its_contents_and_spares_other_namespaces(
    seed: int,
) -> None:
    rng = random.Random(seed)

    def make(environment: Environment) -> list[object]:
        return [
            NamespaceController(environment, discover),
            ServiceAccountsController(environment),
            RootCertificateController(environment, "PEM"),
        ]

    with World(make) as world:  # type: ignore[arg-type]
        for name in ("default", "going", "other"):
            spec = {"finalizers": ["kubernetes"]}
            world.api.put(NAMESPACES, {"metadata": {"name": name}, "spec": spec})
        world.api.fault = lambda _verb, _resource: rng.choice([""] * 8 + ["refuse", "lose"])
        is_going = False
        for number in range(100):
            choice = rng.randrange(1 << 16)
            match rng.randrange(7):
                case 0 if not is_going:
                    config_map = {
                        "metadata": {"namespace": "going", "name": f"c{number}"},
                        "data": {},
                    }
                    world.api.put(CONFIG_MAPS, config_map)
                case 1 if number > 50 and not is_going:
                    is_going = True
                    _mark(world)
                case 2:
                    world.elapse(choice % 3)
                case 3 | 4:
                    world.deliver(choice)
                case _:
                    world.work(choice)
        if not is_going:
            _mark(world)
        world.settle()
        names = [
            string_at(namespace, "metadata", "name") for namespace in world.api.objects(NAMESPACES)
        ]
        assert names == ["default", "other"]
        for resource, name in ((SERVICE_ACCOUNTS, "default"), (CONFIG_MAPS, "kube-root-ca.crt")):
            keys = list(world.api.collection(resource).objects)
            assert sorted(keys) == [f"default/{name}", f"other/{name}"]


def _mark(world: World) -> None:
    """Mark a namespace as terminating, as the API server does."""
    going = world.api.collection(NAMESPACES).objects["going"]
    metadata = {**going["metadata"], "deletionTimestamp": "2026-01-01T00:00:00Z"}
    world.api.put(NAMESPACES, {**going, "metadata": metadata})

"""The client library for controllers, modeled on client-go: informers and work queues.

    api                the interface to an API server, which `http_api` implements
    connection         reads a kubeconfig or the in-cluster configuration
    transport          sends requests as a connection says, and runs its `credential_plugin`
    resources          the built-in resources; `discovery` lists those that a server has
    reflector          lists and watches a resource to keep a `Store` in sync
    store              the local cache, with indexes
    informers          one reflector per resource, shared by all subscribers
    work_queue         a deduplicating, rate-limited queue of keys
    controller         workers that reconcile keys; `environment` has their dependencies
    component          runs controllers with a client, a recorder and informers of their own
    leader_election    Lease-based leader election; `process_identity` detects dead holders
    recorder           records Events
    conditions         updates status conditions
    service_selection  matches services and pods, for the controllers and the scheduler
    volume_matching    matches volumes and claims, for the controllers and the scheduler

Invariants:

- Objects in a store are shared and must not be modified.
- Event handlers only enqueue keys. A worker decides what to do from the store's current state,
  so missed, duplicate or late events are harmless.
- A store never goes back in time: every relist is a consistent read.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from kvstore_kube.informer.api import (
    Api,
    ApiError,
    DeleteOptions,
    ObjectList,
    PatchKind,
    Ref,
    Unreachable,
    WatchEvent,
    WatchEventType,
    is_already_exists,
    is_conflict,
    is_not_found,
)
from kvstore_kube.informer.connection import BadKubeconfig, Connection, from_kubeconfig, from_pod
from kvstore_kube.informer.controller import Controller, run_controllers
from kvstore_kube.informer.credential_plugin import CredentialPluginFailed
from kvstore_kube.informer.informers import Informers, SharedInformers
from kvstore_kube.informer.leader_election import Candidate, ElectionTimes, LeadershipLost, lead
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.informer.work_queue import WorkQueue
from kvstore_kube.kube_api.built_in import resource
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource

if TYPE_CHECKING:
    from kvstore_kube.informer.http_api import HttpApi

__all__ = [
    "Api",
    "ApiError",
    "BadKubeconfig",
    "Candidate",
    "Change",
    "Connection",
    "Controller",
    "CredentialPluginFailed",
    "DeleteOptions",
    "ElectionTimes",
    "HttpApi",
    "Informers",
    "JsonObject",
    "LeadershipLost",
    "ObjectList",
    "PatchKind",
    "Ref",
    "Resource",
    "SharedInformers",
    "Store",
    "Unreachable",
    "WatchEvent",
    "WatchEventType",
    "WorkQueue",
    "from_kubeconfig",
    "from_pod",
    "is_already_exists",
    "is_conflict",
    "is_not_found",
    "key_of",
    "lead",
    "list_at",
    "object_at",
    "resource",
    "run_controllers",
    "string_at",
]


def __getattr__(name: str) -> object:
    """Import `HttpApi` when it is first used: aiohttp is slow to load, and fixtures need none."""
    if name != "HttpApi":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return import_module(f"{__name__}.http_api").HttpApi


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})

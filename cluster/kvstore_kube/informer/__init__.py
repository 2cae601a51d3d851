"""The client library for controllers, modeled on client-go: informers and work queues.

    api                the interface to an API server, which `http_api` implements
    connection         reads a kubeconfig or the in-cluster configuration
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

from kvstore_kube.informer.api import Api, ObjectList, PatchKind, WatchEvent, WatchEventType
from kvstore_kube.informer.controller import Controller, run_controllers
from kvstore_kube.informer.informers import Informers, SharedInformers
from kvstore_kube.informer.store import Change, Store, key_of
from kvstore_kube.informer.work_queue import WorkQueue

__all__ = [
    "Api",
    "Change",
    "Controller",
    "Informers",
    "ObjectList",
    "PatchKind",
    "SharedInformers",
    "Store",
    "WatchEvent",
    "WatchEventType",
    "WorkQueue",
    "key_of",
    "run_controllers",
]

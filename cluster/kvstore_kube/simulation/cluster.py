"""Starts the API server and the built-in controllers in a world, and gives the test access."""

import asyncio
import inspect
import logging
import re
from collections.abc import Awaitable, Callable, Iterable
from contextlib import ExitStack
from functools import cache, partial
from http import HTTPStatus
from pathlib import Path
from random import Random
from typing import Any, TypeVar

from kvstore.simulation import Fault, Worker, World
from kvstore.simulation.workers import Restart
from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.crd_controller import DEFINITIONS
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.controllers.catalogue import selected
from kvstore_kube.informer import Change, process_identity
from kvstore_kube.informer.api import ApiError, Ref, Unreachable
from kvstore_kube.informer.connection import Connection, from_kubeconfig
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.leader_election import LeadershipLost
from kvstore_kube.informer.resources import NAMESPACES
from kvstore_kube.informer.store import key_of
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.simulation import wording
from kvstore_kube.simulation.components import run_component
from kvstore_kube.simulation.objects import ROOT, AppliedObjects
from kvstore_kube.simulation.server import SimulatedServer
from kvstore_kube.simulation.watches import Watches

Value = TypeVar("Value")
Program = Callable[[], object]

DEFAULT_CONTROLLERS = "garbagecollector,namespace,serviceaccount"
_KUBECONFIG = Path(__file__).with_name("kubeconfig.yaml")
_POLL_S = 0.05


async def start_cluster(
    world: World,
    *,
    crds: Iterable[JsonObject] = (),
    controllers: str = DEFAULT_CONTROLLERS,
    scheduler: bool = False,
    version: str = "",
) -> "SimulatedCluster":
    """Start an API server on the world's store, and return when it serves the CRDs.

    There is no kubelet: a pod stays Pending, unless the test updates its status.

    Args:
        world: the world of a simulated test.
        crds: CustomResourceDefinitions.
        controllers: the built-in controllers, as for `kvstore kube controller-manager`: names
            separated by commas, "*" for all, "*,-job" for all but one, or "" for none.
        scheduler: whether the scheduler runs. It binds pods to the Nodes that the test creates.
        version: the Kubernetes release, such as "1.35". The default is the newest.

    Raises:
        UnknownControllers: `controllers` has a name that does not exist.
        ReleaseError: `version` is not supported.
        ApiError: a CRD is invalid.
    """
    if not isinstance(controllers, str):
        raise TypeError(f'controllers is a text such as "{DEFAULT_CONTROLLERS}" or "*"')
    if isinstance(crds, dict):
        raise TypeError("crds is a list of CustomResourceDefinitions: pass [crd]")
    names = selected(controllers)
    if world.injector.hits:
        raise RuntimeError("this world has a cluster already")
    cluster = SimulatedCluster(world, release.minor_of(version) if version else None)
    for crd in crds:
        await cluster.define(crd)
    await cluster.api.list(NAMESPACES)
    run = partial(run_component, world, cluster.connection)
    if names:
        _ = _start_service(world, "controllers", partial(run, "kube-controller-manager", names))
    if scheduler:
        _ = _start_service(world, "scheduler", partial(run, "default-scheduler", ()))
    return cluster


class SimulatedCluster:
    """A control plane in a simulation. `start_cluster` creates it."""

    def __init__(self, world: World, minor: int | None = None) -> None:
        self.kubeconfig = _KUBECONFIG
        """The path of a kubeconfig for the API server. It works only inside a simulation."""
        self.connection = _connection()
        """The same, for `HttpApi`."""
        self._world = world
        self._applied: dict[tuple[str, str], AppliedObjects] = {}
        injector = world.injector
        self._config = Config(
            host="apiserver.invalid",
            advertised_host="192.0.2.1",
            endpoints=",".join(world.endpoints),
            root=ROOT,
            is_open=True,
            is_minimal=True,
            minor=minor,
        )
        _isolate(world, injector.cleanup)
        self._watches = Watches(injector)
        self._server = _start_service(world, "apiserver", self._serve)
        self._listens = asyncio.Event()
        injector.hits[Fault.KILL_API_SERVER] = self._kill_server
        self.api: HttpApi = _ShieldedApi(world, self._listens)
        """The test's own client. A request waits until all servers are up, and suffers no fault."""

    async def _serve(self) -> None:
        async with SimulatedServer(self._config, self._world.injector, self._watches).running():
            self._listens.set()
            await asyncio.Event().wait()

    def _kill_server(self, *_: object) -> tuple[str, str, Callable[[], None]]:
        return self._server.name, "is killed, and down", self._server.kill()

    def start(
        self, main: Program, *, name: str | None = None, restart: Restart | None = None
    ) -> Worker[object]:
        """Start a controller as a worker that is restarted like a pod.

        Args:
            main: an async or plain function without arguments. It is called again after a kill.
            name: its name in the timeline.
            restart: as for `World.start`. By default, it is restarted after `sys.exit(0)`,
                `LeadershipLost`, `Unreachable` or an `ApiError` of the 5xx class, and any other
                exception fails the test. With another client library, pass True.
        """
        policy = _is_expected_exit if restart is None else restart
        return self._world.start(main, name=name, restart=policy)

    async def define(self, crd: JsonObject) -> None:
        """Create a CustomResourceDefinition, and wait until it is established."""
        name = string_at(await self.api.create(DEFINITIONS, crd), "metadata", "name")

        def is_established() -> bool:
            conditions = list_at(self.get(Ref(DEFINITIONS, "", name)), "status", "conditions")
            assert any(
                (condition["type"], condition["status"]) == ("Established", "True")
                for condition in conditions
            ), f"the CRD {name} is not established: {conditions}"
            return True

        await self.until(is_established, timeout=5)

    # --- the ground truth

    def get(self, ref: Ref) -> JsonObject | None:
        """Return an object as the store has it at this instant. It must not be modified."""
        key = f"{ref.namespace}/{ref.name}" if ref.resource.is_namespaced else ref.name
        return self._of(ref.resource).store.get(key)

    def objects(self, resource: Resource, namespace: str = "") -> list[JsonObject]:
        """Return the objects that the store has at this instant, sorted by namespace and name."""
        store = self._of(resource).store
        return store.in_namespace(namespace) if namespace else store.all()

    def history(self, resource: Resource) -> list[Change]:
        """Return every change of a resource's objects so far, in order."""
        return list(self._of(resource).changes)

    def _of(self, resource: Resource) -> AppliedObjects:
        if not isinstance(resource, Resource):
            raise TypeError(f"pass a Resource such as CONFIG_MAPS, not {resource!r}")
        key = (resource.api_version, resource.plural)
        if key not in self._applied:
            self._check_defined(resource)
            self._applied[key] = AppliedObjects(self._world, resource)
        self._applied[key].refresh()
        return self._applied[key]

    def _check_defined(self, resource: Resource) -> None:
        """Fail for a resource that never existed, since it would always seem to be empty.

        The error is an AssertionError, so that `until` can wait for a worker to create the CRD.
        """
        if (resource.group, resource.version, resource.plural) in BY_PLURAL:
            return
        defined = {key_of(change.object) for change in self.history(DEFINITIONS)}
        if f"{resource.plural}.{resource.group}" not in defined:
            raise AssertionError(
                f"{resource.api_version} has no resource {resource.plural!r}: it is not built in,"
                f" and the CRDs are {sorted(defined)}"
            )

    async def until(
        self,
        condition: Callable[[], Value | Awaitable[Value]],
        *,
        timeout: float = 90.0,  # noqa: ASYNC109  # unlike asyncio's, it does not count faults
        stable_for: float = 0.0,
    ) -> Value:
        """Wait until `condition()` is true, and return its value.

        Args:
            condition: a function, async or not. An AssertionError counts as false.
            timeout: the virtual seconds to wait, counted from the end of the last fault. The
                duration of the planned faults is added, for the controller's backoff.
            stable_for: how long the condition must stay true while there is no fault.

        Raises:
            AssertionError: the time is up.
        """
        __tracebackhide__ = True
        world = self._world
        calm_since = true_since = world.now
        while True:
            failure, value = None, None
            try:
                result = condition()
                value = await result if inspect.isawaitable(result) else result
            except AssertionError as error:
                failure = error
            if inspect.isgenerator(value):
                raise TypeError(f"{_source(condition)} returns a generator: use all() or any()")
            if world.injector.has_faults:
                calm_since = true_since = world.now
            if not value:
                true_since = world.now
            elif world.now - true_since >= stable_for:
                return value
            limit_s = timeout + world.injector.backoff_s
            if not value and world.now - calm_since >= limit_s:
                waited = f"after {limit_s:g} virtual seconds without a fault"
                if failure is None:
                    raise AssertionError(f"{_source(condition)} is still {value!r} {waited}")
                failure.add_note(f"It still fails {waited}.")
                raise failure
            await asyncio.sleep(_POLL_S)


def _source(function: object) -> str:
    code = getattr(function, "__code__", None)
    return f"the condition{f' at {code.co_filename}:{code.co_firstlineno}' if code else ''}"


class _ShieldedApi(HttpApi):
    """A client whose requests are sent only while they cannot be hit by a fault."""

    def __init__(self, world: World, listens: asyncio.Event) -> None:
        super().__init__(_connection(), field_manager="test")
        self._world = world
        self._listens = listens
        self._process = world.loop.current_process
        self._faults = 0
        """The number of faults that the API server is known to have recovered from."""
        self._task = world.loop.create_task(self._stay_open())

    async def _stay_open(self) -> None:
        async with self:
            await asyncio.Event().wait()

    async def _call(self, *args: Any, **options: Any) -> JsonObject:
        injector = self._world.injector
        if self._world.loop.current_process is not self._process:
            raise RuntimeError(
                "kube.api is the test's own client. A worker needs"
                " HttpApi(kube.connection, field_manager=...), so that faults can reach it"
            )
        await self._listens.wait()
        async with injector.shielded():
            faults = sum(entry.is_fault for entry in injector.timeline)
            while self._faults < faults:
                await injector.cluster.settle()
                try:
                    await super()._call("GET", "/api/v1/namespaces")
                except (ApiError, Unreachable):  # it is still starting, or reconnecting
                    await asyncio.sleep(5 * _POLL_S)
                else:
                    self._faults = faults
            return await super()._call(*args, **options)


@cache
def _connection() -> Connection:
    return from_kubeconfig(_KUBECONFIG)


# --- programs


def _start_service(world: World, name: str, main: Program) -> Worker[object]:
    rng, injector = Random(world.random.getrandbits(64)), world.injector
    service: Worker[object] = Worker(
        world.loop, main, name=name, rng=rng, log=injector.log, restart=_is_expected_exit
    )
    injector.services.append(service)
    return service


def _is_expected_exit(error: BaseException) -> bool:
    if isinstance(error, ApiError):
        return error.code >= HTTPStatus.INTERNAL_SERVER_ERROR
    return isinstance(error, LeadershipLost | Unreachable | RpcError)


# --- isolation


def _isolate(world: World, undo: ExitStack) -> None:
    """Send the logs to the timeline, and hide the real process, which all workers share."""
    logger, handler = logging.getLogger("kvstore_kube"), _TimelineHandler(world)
    undo.callback(setattr, logger, "propagate", logger.propagate)
    undo.callback(logger.removeHandler, handler)
    undo.callback(logger.setLevel, logger.level)
    logger.propagate = False
    logger.addHandler(handler)
    logger.setLevel(logging.ERROR)
    undo.callback(setattr, process_identity, "PROC", process_identity.PROC)
    process_identity.PROC = _KUBECONFIG / "nothing"


class _TimelineHandler(logging.Handler):
    """Shows the exceptions that controllers log and retry. A failed assertion fails the test."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info[1] if record.exc_info else None
        if error is None or not self._world.loop.current_process.is_alive:
            return
        text = re.sub(r" at 0x[0-9a-f]+", "", repr(error))  # addresses differ between runs
        self._world.log(wording.one_line(f"{record.getMessage()}: {text}"))
        if isinstance(error, AssertionError):
            self._world.loop.failed(error)

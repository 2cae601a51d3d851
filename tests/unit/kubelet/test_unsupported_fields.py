"""Every field of a pod is implemented, or gives an event that the manual lists."""

import signal
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

import pytest

from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.pod_resources import CONTAINER_LISTS
from kvstore_kube.kube_api.schema import Form, definition
from kvstore_kube.kubelet.sandbox.unsupported_fields import GAPS, Where, warnings
from tests.support.readme import ROOT
from tests.unit.kubelet.kubelet_machine import Machine, placed

MANUAL = ROOT / "docs/guides/containers.md"
REFUSED_VOLUMES = [
    *("awsElasticBlockStore", "azureDisk", "azureFile", "cephfs", "cinder", "csi", "fc"),
    *("flexVolume", "flocker", "gcePersistentDisk", "gitRepo", "glusterfs", "iscsi", "nfs"),
    *("photonPersistentDisk", "portworxVolume", "quobyte", "rbd", "scaleIO", "storageos"),
    "vsphereVolume",
]
IMPLEMENTED = {
    f"{kind}.{name}"
    for line in Path(__file__).with_name("implemented_pod_fields.txt").read_text().splitlines()
    if not line.startswith("#")
    for kind, _, names in [line.partition(":")]
    for name in names.split()
}


def walk(schema, prefix=""):
    """Yield each field's path and its `Type.name`, without the children of unimplemented ones."""
    while schema.form is Form.LIST:
        schema = schema.items
    kind = schema.name.rpartition(".")[2].replace("EphemeralContainer", "Container")
    for name, child in schema.properties.items():
        path = "container" if not prefix and name in CONTAINER_LISTS else prefix + name
        yield path, f"{kind}.{name}"
        if f"{kind}.{name}" in IMPLEMENTED and name != "volumeClaimTemplate":  # a claim's fields
            yield from walk(child, f"{path}.")


@cache
def fields():
    found = set()
    for minor in release.MINORS:
        with release.serve(release.Release(minor)):
            found |= set(walk(definition("io.k8s.api.core.v1.PodSpec")))
    return found


@pytest.mark.slow
def test_every_field_of_every_release_is_classified():
    whole = [gap for gap in GAPS if gap.where is Where.ALL and gap.only is None]
    unclassified = {
        field
        for path, field in fields()
        if field not in IMPLEMENTED and not any(gap.pattern.match(path) for gap in whole)
    }
    assert unclassified == {
        *(f"Volume.{kind}" for kind in REFUSED_VOLUMES),
        *("AppArmorProfile.localhostProfile", "SeccompProfile.localhostProfile"),  # with their type
    }


@pytest.mark.slow
def test_every_classified_field_exists():
    assert {field for _, field in fields()} >= IMPLEMENTED
    for pattern in (pattern for gap in GAPS for pattern in gap.fields.split()):
        assert any(fnmatchcase(path, pattern) for path, _ in fields()), pattern


def row(gap):
    names = ", ".join(f"`{field}`" for field in gap.fields.split())
    values = f": {gap.only[0]}" if gap.only else ""
    return f"| {names}{values} | {gap.where.value} | {gap.effect} |"


def table():
    kinds = ", ".join(f"`{kind}`" for kind in REFUSED_VOLUMES)
    return [
        "| field | containers | what happens |",
        "|---|---|---|",
        f"| `volumes` of the kinds {kinds} | all | The pod does not start (`FailedMount`). |",
        "| `*securityContext.seccompProfile.type`: `Localhost` | OCI images "
        "| The container does not start (`Failed`). |",
        *map(row, GAPS),
    ]


def test_the_manual_lists_every_gap():
    section = MANUAL.read_text().partition("\n### Pod\n")[2].partition("\n#")[0]
    assert [line for line in section.splitlines() if line.startswith("|")] == table()


def test_an_ordinary_pod_has_no_warnings():
    container = {
        "name": "c",
        "resources": {"limits": {"cpu": "1"}, "requests": {"memory": "1Gi"}},
        "securityContext": {"runAsUser": 1, "procMount": "Default", "seLinuxOptions": {}},
        "volumeMounts": [{"name": "v", "mountPath": "/v", "mountPropagation": "None"}],
    }
    volume = {"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}
    spec = {"hostUsers": True, "nodeSelector": {"resources": "many"}, "volumes": [volume]}
    assert warnings({"spec": spec}, container, [Where.ALL]) == []


@pytest.mark.parametrize(
    ("spec", "where", "path"),
    [
        ({"hostUsers": False}, Where.ALL, "hostUsers=false"),
        ({"os": {"name": "windows"}}, Where.ALL, "os.name=windows"),
        (
            {"volumes": [{"emptyDir": {"sizeLimit": "1Mi"}}]},
            Where.ALL,
            "volumes.emptyDir.sizeLimit",
        ),
        (
            {"volumes": [{"secret": {"items": [{"user": 0}]}}]},
            Where.ALL,
            "volumes.secret.items.user",
        ),
        ({"securityContext": {"runAsUser": 0}}, Where.UNPRIVILEGED, "securityContext.runAsUser"),
    ],
)
def test_a_warning_names_its_field(spec, where, path):
    (message,) = warnings({"spec": spec}, {}, [where])
    assert message.startswith(f"{path} is not supported")
    assert not warnings({"spec": spec}, {}, [Where.PROCESS])


def test_a_warning_names_the_limit_that_is_not_enforced():
    container = {"name": "c", "resources": {"limits": {"cpu": "1", "ephemeral-storage": "1Gi"}}}
    (message,) = warnings({"spec": {}}, container, [Where.ALL])
    assert message.startswith("container c: resources.limits.ephemeral-storage is not supported")


async def test_a_pod_with_gaps_runs_and_gets_one_event_for_each(tmp_path):
    machine, pod = Machine(tmp_path), placed("web")
    limited = {"name": "d", "image": "busybox", "volumeDevices": [{"name": "v"}]}
    pod["spec"] |= {
        "runtimeClassName": "gvisor",
        "containers": [*pod["spec"]["containers"], limited],
    }
    machine.api.put(PODS, pod)
    await machine.until_running("web")
    assert [text for _, why, text in machine.recorder.events if why == "UnsupportedField"] == [
        "runtimeClassName is not supported here. "
        "Its overhead and scheduling apply, but its handler is ignored.",
        "container d: volumeDevices is not supported here. Ignored.",
    ]


async def test_a_volume_of_another_kind_gives_an_event(tmp_path):
    machine = Machine(tmp_path)
    for kind in REFUSED_VOLUMES:
        pod = placed(kind.lower())
        pod["spec"]["volumes"] = [{"name": "v", kind: {}}]
        machine.api.put(PODS, pod)
    async with machine.running():
        await machine.until(lambda: len(set(machine.recorder.events)) == len(REFUSED_VOLUMES))
    assert {reason for _, reason, _ in machine.recorder.events} == {"FailedMount"}
    assert not machine.runtime.started


async def test_the_stop_signal_and_the_mode_of_an_empty_dir_apply(tmp_path):
    machine, pod = Machine(tmp_path), placed("web")
    pod["spec"]["containers"][0]["lifecycle"] = {"stopSignal": "SIGUSR1"}
    pod["spec"]["volumes"] = [{"name": "v", "emptyDir": {"mode": 0o1750}}]
    uid = machine.api.put(PODS, pod)["metadata"]["uid"]
    await machine.until_running("web")
    assert machine.runtime.configs["c"].stop_signal == signal.SIGUSR1
    assert (machine.runtime.directory(uid) / "volumes/v").stat().st_mode & 0o7777 == 0o1750

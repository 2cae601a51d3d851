"""A server serves the release, feature gates and APIs that its flags choose."""

from pathlib import Path

from tests.support.kube.process import kube_cluster

FLAGS = (
    "--emulated-version=1.34",
    "--feature-gates=HostnameOverride=true,EventedPLEG=true",
    "--runtime-config=resource.k8s.io/v1beta2,discovery.k8s.io/v1=false",
)
CLASSES = "/apis/resource.k8s.io/{}/deviceclasses"


def test_the_flags_choose_what_is_served(tmp_path: Path) -> None:
    with kube_cluster(tmp_path, *FLAGS) as kube:
        assert kube.get("/version")["gitVersion"] == "v1.34.0+kvstore"
        assert kube.request("GET", "/apis/discovery.k8s.io/v1/endpointslices").code == 404
        assert "EventedPLEG=true" in kube.request("GET", "/apis").headers["Warning"]

        kube.create(CLASSES.format("v1beta2"), {"metadata": {"name": "a"}})
        for version in ("v1", "v1beta2"):
            found = kube.patch(
                f"{CLASSES.format(version)}/a", {"metadata": {"labels": {"v": version}}}
            )
            assert found["apiVersion"] == f"resource.k8s.io/{version}"

        container = {"name": "c", "image": "i", "lifecycle": {"stopSignal": "SIGINT"}}
        spec = {"containers": [container], "hostnameOverride": "b"}
        pod = kube.create(
            "/api/v1/namespaces/default/pods", {"metadata": {"name": "a"}, "spec": spec}
        )
        assert pod["spec"]["hostnameOverride"] == "b"
        assert "lifecycle" not in pod["spec"]["containers"][0]

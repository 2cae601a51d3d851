"""Prepares a pod on its node: network, volumes, configuration and tokens."""

import asyncio
import base64
import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from kvstore.base.clock import Clock
from kvstore_kube.informer.api import Api, ApiError, Ref, Unreachable, is_not_found
from kvstore_kube.informer.resources import (
    CONFIG_MAPS,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    SECRETS,
    SERVICE_ACCOUNTS,
)
from kvstore_kube.informer.store import Store
from kvstore_kube.kube_api.accessors import name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.times import unix_of
from kvstore_kube.kube_api.volume_claims import claim_of
from kvstore_kube.kubelet.namespaces import is_rootless
from kvstore_kube.kubelet.oci.pulls import Pulls
from kvstore_kube.kubelet.runtime.interface import ContainerConfig, Runtime
from kvstore_kube.kubelet.sandbox import dns, env_files, image_volumes, unsupported_fields, volumes
from kvstore_kube.kubelet.sandbox.container_config import PodFacts, container_config
from kvstore_kube.kubelet.sandbox.dns import HOSTS, RESOLV_CONF
from kvstore_kube.kubelet.sandbox.host_ports import host_ports
from kvstore_kube.kubelet.sandbox.images import Images
from kvstore_kube.kubelet.sandbox.isolated_config import isolated_config, signal_number
from kvstore_kube.kubelet.sandbox.node_files import NodeFiles
from kvstore_kube.kubelet.sandbox.pod_certificates import PodCertificates
from kvstore_kube.kubelet.sandbox.pod_networks import PodNetworks
from kvstore_kube.kubelet.sandbox.trust_bundles import TrustBundles
from kvstore_kube.kubelet.sandbox.unsupported_fields import Where
from kvstore_kube.kubelet.sandbox.volumes import FailedMount

_TOKEN_RENEWAL_FRACTION = 0.8


class LoadedSources:
    """Implements `Sources` with prefetched ConfigMaps and Secrets."""

    def __init__(self) -> None:
        self.config_maps: dict[str, JsonObject | None] = {}
        self.secrets: dict[str, JsonObject | None] = {}

    def config_map(self, name: str) -> Mapping[str, str] | None:
        """Return a ConfigMap's `data`, or None if it does not exist."""
        found = self.config_maps.get(name)
        return None if found is None else object_at(found, "data")

    def config_files(self, name: str) -> Mapping[str, bytes] | None:
        """Return a ConfigMap's `data` and `binaryData` as bytes, or None if it does not exist."""
        found = self.config_maps.get(name)
        if found is None:
            return None
        texts = {key: text.encode() for key, text in object_at(found, "data").items()}
        binary = object_at(found, "binaryData").items()
        return texts | {key: base64.b64decode(encoded) for key, encoded in binary}

    def secret(self, name: str) -> Mapping[str, bytes] | None:
        """Return a Secret's decoded data, or None if it does not exist."""
        found = self.secrets.get(name)
        if found is None:
            return None
        return {key: base64.b64decode(text) for key, text in object_at(found, "data").items()}

    def file_value(self, volume: str, path: str, key: str) -> str:
        """Read a variable from a file of a volume."""
        return env_files.read_value(volume, path, key)


@dataclass(frozen=True, slots=True)
class ClusterDns:
    """The cluster's DNS server and domain."""

    address: str = ""
    domain: str = "cluster.local"


class NodePreparation:
    """Implements `dependencies.Preparation` with the API server and the pod's directory."""

    def __init__(  # noqa: PLR0913  # injected dependencies
        self,
        api: Api,
        runtime: Runtime,
        images: Images,
        clock: Clock,
        node: JsonObject,
        *,
        services: Store,
        can_mount: bool,
        has_user_namespaces: bool = False,
        dns: ClusterDns | None = None,
        networks: PodNetworks | None = None,
        certificates: PodCertificates | None = None,
        pulls: Pulls | None = None,
        node_files: NodeFiles | None = None,
    ) -> None:
        self._api = api
        self._node_files = node_files
        self._pulls = pulls
        self._runtime = runtime
        self._images = images
        self._clock = clock
        self._host_ip = _address(node)
        self._services = services
        self.allocatable = object_at(node, "status", "allocatable")
        self._can_mount = can_mount
        self._has_user_namespaces = has_user_namespaces
        self._dns = dns or ClusterDns()
        self._networks = networks
        self._certificates = certificates
        self._prepared: dict[str, tuple[PodFacts, LoadedSources]] = {}
        self._tokens: dict[tuple[str, str], tuple[float, str]] = {}
        self.pod_ips: dict[str, str] = {}
        """The IPs that the kubelet has allocated, by pod UID."""

    def is_intact(self, pod: JsonObject) -> bool:
        """Whether a prepared pod still has its network and its memory volumes."""
        uid = uid_of(pod)
        networks = self._networks if self._has_network(uid) else None
        if networks is not None and not networks.exists(self.pod_ips[uid]):
            return False
        return not self._can_mount or all(
            (self._runtime.directory(uid) / "volumes" / volume["name"]).is_mount()
            for volume in list_at(pod, "spec", "volumes")
            if string_at(volume, "emptyDir", "medium") == "Memory"
        )

    async def reset(self, pod: JsonObject) -> None:
        """Remove what is left of the pod's network, which its init containers may have changed."""
        uid = uid_of(pod)
        if self._networks is not None and self._has_network(uid):
            await self._networks.leave(self.pod_ips[uid])

    async def prepare(self, pod: JsonObject) -> None:
        """Set up the pod's network, fetch its referenced objects, and create its volumes."""
        uid = uid_of(pod)
        if self._networks is not None and self._has_network(uid):
            await self._networks.join(self.pod_ips[uid], host_ports(pod))
        facts, sources = await self._load(pod)
        tokens = await self._load_tokens(pod)
        directory = self._runtime.directory(uid)
        mounts = await asyncio.to_thread(
            volumes.prepare,
            await self._with_claimed(pod),
            directory,
            facts,
            sources,
            lambda projection: tokens[_token_key(projection)],
            certificates=await self._load_certificates(pod),
            node_files=self._node_files,
        )
        files = await asyncio.to_thread(self._write_files, pod, directory, facts.pod_ip)
        facts = replace(facts, mounts=mounts, files=files)
        self._prepared[uid] = (facts, sources)

    async def _load(self, pod: JsonObject) -> tuple[PodFacts, LoadedSources]:
        """Fetch the ConfigMaps and Secrets that a pod refers to."""
        sources = LoadedSources()
        wanted = {found for found in _references(pod) if found[1]}
        namespace = namespace_of(pod)
        for kind, name in sorted(wanted):
            if kind == "configMap":
                sources.config_maps[name] = await self._get(CONFIG_MAPS, namespace, name)
            else:
                sources.secrets[name] = await self._get(SECRETS, namespace, name)
        facts = PodFacts(
            pod,
            pod_ip=self.pod_ips.get(uid_of(pod), self._host_ip),
            host_ip=self._host_ip,
            allocatable=self.allocatable,
            services=self._services_for(namespace),
            can_mount=self._can_mount,
            cluster_domain=self._dns.domain,
            machine_name=os.uname().nodename,
        )
        return facts, sources

    async def _load_certificates(self, pod: JsonObject) -> volumes.Certificates:
        """Fetch the pod's trust bundles, and advance the requests for its certificates."""
        found: dict[tuple[str, int], Mapping[str, bytes] | FailedMount] = {}
        bundles = TrustBundles(self._api)
        for volume in list_at(pod, "spec", "volumes"):
            for index, source in enumerate(list_at(volume, "projected", "sources")):
                place = string_at(volume, "name"), index
                try:
                    if wanted := object_at(source, "clusterTrustBundle"):
                        found[place] = await bundles.files(wanted)
                    elif wanted := object_at(source, "podCertificate"):
                        if self._certificates is None:
                            found[place] = FailedMount("this node requests no pod certificates")
                        else:
                            found[place] = await self._certificates.files(pod, place, wanted)
                except (FailedMount, ApiError, Unreachable) as error:
                    found[place] = FailedMount(f'volume "{place[0]}": {error}')
        return found

    async def _with_claimed(self, pod: JsonObject) -> JsonObject:
        """Return the pod with each PVC volume replaced by the source of its bound PV.

        Raises:
            FailedMount: a claim is not bound yet.
        """
        found = []
        for volume in list_at(pod, "spec", "volumes"):
            if name := claim_of(pod, volume):
                source = await self._claimed(namespace_of(pod), name)
                volume = {"name": volume["name"], **source}  # noqa: PLW2901  # replaces the claim
            found.append(volume)
        return {**pod, "spec": {**object_at(pod, "spec"), "volumes": found}}

    async def _claimed(self, namespace: str, name: str) -> JsonObject:
        """Return the source of the volume that a claim is bound to."""
        claim = await self._get(PERSISTENT_VOLUME_CLAIMS, namespace, name)
        if claim is None:
            raise FailedMount(f'persistentvolumeclaim "{name}" not found')
        if string_at(claim, "status", "phase") != "Bound":
            raise FailedMount(f'persistentvolumeclaim "{name}" is not bound yet')
        volume = await self._get(PERSISTENT_VOLUMES, "", string_at(claim, "spec", "volumeName"))
        spec = object_at(volume or {}, "spec")
        if local := string_at(spec, "local", "path"):
            return {"local": {"path": local}}
        facts = ("capacity", "claimRef", "nodeAffinity")
        return {kind: spec[kind] for kind in spec if kind not in facts and object_at(spec, kind)}

    def _write_files(self, pod: JsonObject, directory: Path, address: str) -> dict[str, str]:
        """Write the pod's resolv.conf and hosts; return them by the paths that they replace."""
        if not self._can_mount and self._pulls is None:
            return {}
        own = {path: Path(path).read_text() for path in (RESOLV_CONF, HOSTS) if Path(path).exists()}
        texts = {HOSTS: dns.hosts_of(pod, address, self._dns.domain, own.get(HOSTS, ""))}
        machine = dns.read(own.get(RESOLV_CONF, ""))
        has_network = self.namespace(uid_of(pod)) is not None
        found = dns.resolver_of(
            pod, self._dns.address, self._dns.domain, machine, has_network=has_network
        )
        if found is not None:
            texts[RESOLV_CONF] = found.text()
        files = {path: directory / Path(path).name for path in texts}
        for path, file in files.items():
            if not file.exists() or file.read_text() != texts[path]:
                file.write_text(texts[path])  # in place: containers have this file bind-mounted
                file.chmod(0o644)
        return {path: str(file) for path, file in files.items()}

    def config(self, pod: JsonObject, container: JsonObject, image: str) -> ContainerConfig:
        """Return the configuration of a container."""
        uid = uid_of(pod)
        facts, sources = self._prepared[uid]
        facts = replace(facts, pod=pod)  # its annotations may have changed since
        pulls = self._pulls
        image_volumes.link(facts, pulls)
        if pulls is not None and (pulls.is_loaded(image) or self._images.get(image) is None):
            config = isolated_config(container, pulls.image(pod, container), facts, sources)
        else:
            facts = facts if self._can_mount else replace(facts, files={})
            config = container_config(container, self._images.find(image), facts, sources)
            note = " (a process image: it runs this machine's programs, and is not isolated)"
            config = replace(config, image_note=note)
        if self._node_files is not None:
            directory = self._runtime.directory(uid)
            config = self._node_files.mounted(config, facts.mounts.values(), directory)
        config = image_volumes.protected(config, facts)
        if not self._can_mount and not self._has_user_namespaces:
            config = volumes.without_mounts(config)
        for source in config.mounts.values():
            volumes.make_sub_path(source, facts.mounts.values())
        if stop_signal := string_at(container, "lifecycle", "stopSignal"):
            config = replace(config, stop_signal=signal_number(stop_signal))
        warnings = unsupported_fields.warnings(pod, container, self._where(uid, config))
        return replace(config, network=str(self.namespace(uid) or ""), warnings=warnings)

    def _where(self, uid: str, config: ContainerConfig) -> list[Where]:
        """Return which kinds of gaps concern a container on this node."""
        is_process = config.isolation is None
        concerns = {
            Where.ALL: True,
            Where.PROCESS: is_process,
            Where.UNPRIVILEGED: not self._can_mount,
            Where.UNPRIVILEGED_PROCESS: is_process and not self._can_mount,
            Where.NO_MOUNTS: not self._can_mount and not self._has_user_namespaces,
            Where.ROOTLESS_IMAGE: not is_process and is_rootless(),
            Where.NO_CGROUP_PROCESS: is_process and not self._runtime.limits_processes,
            Where.NO_POD_NETWORK: self._networks is None and self._has_network(uid),
        }
        return [where for where in Where if concerns[where]]

    def namespace(self, uid: str) -> Path | None:
        """Return the path of a pod's network namespace; None if it uses the host network."""
        if self._networks is None or not self._has_network(uid):
            return None
        return self._networks.namespace(self.pod_ips[uid])

    def _has_network(self, uid: str) -> bool:
        return self.pod_ips.get(uid, self._host_ip) != self._host_ip

    async def remove_orphaned_networks(self, pods: str) -> None:
        """Remove the networks in the CIDR `pods` whose pods no longer exist."""
        if self._networks is not None:
            await self._networks.keep_only(pods, set(self.pod_ips.values()))

    async def release(self, uid: str) -> None:
        """Remove the network of a terminated pod, so that its IP can be reused."""
        address = self.pod_ips.pop(uid, "")
        if self._networks is not None and address not in ("", self._host_ip):
            await self._networks.leave(address)

    def forget(self, uid: str) -> None:
        """Drop the cached state of a deleted pod."""
        self._prepared.pop(uid, None)
        if self._pulls is not None:
            self._pulls.forget(uid)
        if self._certificates is not None:
            self._certificates.forget(uid)
        for key in [key for key in self._tokens if key[0] == uid]:
            del self._tokens[key]

    async def _get(self, resource: Resource, namespace: str, name: str) -> JsonObject | None:
        try:
            return await self._api.get(Ref(resource, namespace, name))
        except ApiError as error:
            if is_not_found(error):
                return None
            raise

    def _services_for(self, namespace: str) -> list[JsonObject]:
        """Return the Services for which pods in a namespace get environment variables."""
        api = self._services.get("default/kubernetes")
        others = self._services.in_namespace(namespace)
        return others if namespace == "default" or api is None else [*others, api]

    async def _load_tokens(self, pod: JsonObject) -> dict[str, str]:
        """Return a token for each projection, renewing those past 80% of their lifetime."""
        uid = uid_of(pod)
        account = string_at(pod, "spec", "serviceAccountName") or "default"
        ref = Ref(SERVICE_ACCOUNTS, namespace_of(pod), account)
        found: dict[str, str] = {}
        for wanted in _token_projections(pod):
            key = _token_key(wanted)
            known = self._tokens.get((uid, key))
            if known is None or known[0] <= self._clock.unix():
                known = self._tokens[uid, key] = await self._request_token(ref, pod, wanted)
            found[key] = known[1]
        return found

    async def _request_token(
        self, ref: Ref, pod: JsonObject, wanted: JsonObject
    ) -> tuple[float, str]:
        audience = string_at(wanted, "audience")
        request = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {
                "audiences": [audience] if audience else [],
                "expirationSeconds": integer_at(wanted, "expirationSeconds", default=3600),
                "boundObjectRef": {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "name": name_of(pod),
                    "uid": uid_of(pod),
                },
            },
        }
        response = await self._api.post(ref, "token", request)
        now = self._clock.unix()
        expires = unix_of(string_at(response, "status", "expirationTimestamp"))
        return now + (expires - now) * _TOKEN_RENEWAL_FRACTION, string_at(
            response, "status", "token"
        )


def _address(node: JsonObject) -> str:
    for address in list_at(node, "status", "addresses"):
        if string_at(address, "type") == "InternalIP":
            return string_at(address, "address")
    return "127.0.0.1"


def _token_projections(pod: JsonObject) -> list[JsonObject]:
    return [
        object_at(source, "serviceAccountToken")
        for volume in list_at(pod, "spec", "volumes")
        for source in list_at(volume, "projected", "sources")
        if "serviceAccountToken" in source
    ]


def _token_key(wanted: JsonObject) -> str:
    return f"{string_at(wanted, 'audience')} {integer_at(wanted, 'expirationSeconds')}"


def _references(pod: JsonObject) -> Iterable[tuple[str, str]]:
    """Yield kind and name of every ConfigMap and Secret that a pod refers to."""
    for kind in ("initContainers", "containers", "ephemeralContainers"):
        for container in list_at(pod, "spec", kind):
            for source in list_at(container, "envFrom"):
                yield "configMap", string_at(source, "configMapRef", "name")
                yield "secret", string_at(source, "secretRef", "name")
            for variable in list_at(container, "env"):
                yield "configMap", string_at(variable, "valueFrom", "configMapKeyRef", "name")
                yield "secret", string_at(variable, "valueFrom", "secretKeyRef", "name")
    for volume in list_at(pod, "spec", "volumes"):
        for source in [volume, *list_at(volume, "projected", "sources")]:
            yield "configMap", string_at(source, "configMap", "name")
            secret = object_at(source, "secret")
            yield "secret", string_at(secret, "secretName") or string_at(secret, "name")

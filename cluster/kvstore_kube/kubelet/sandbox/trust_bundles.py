"""Builds the files of a projected volume's `clusterTrustBundle` sources."""

from kvstore_kube.informer.api import Api, ApiError, Ref, is_not_found
from kvstore_kube.informer.resources import CLUSTER_TRUST_BUNDLES
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at
from kvstore_kube.kube_api.pem import certificates_text, pem_blocks
from kvstore_kube.kube_api.selectors import label_selector
from kvstore_kube.kubelet.sandbox.volumes import FailedMount


class TrustBundles:
    """Fetches each bundle or signer once, so an instance serves one refresh of one pod."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._by_name: dict[str, list[JsonObject]] = {}
        self._by_signer: dict[str, list[JsonObject]] = {}

    async def files(self, source: JsonObject) -> dict[str, bytes]:
        """Return the source's file: the distinct certificates of its bundles, in a stable order.

        Raises:
            FailedMount: no bundle matches, and the source is not optional.
        """
        if name := string_at(source, "name"):
            bundles = await self._named(name)
            why = f'clustertrustbundle "{name}" not found'
        else:
            selector = label_selector(member(source, "labelSelector"))
            bundles = [
                bundle
                for bundle in await self._of_signer(string_at(source, "signerName"))
                if selector.matches(object_at(bundle, "metadata", "labels"))
            ]
            why = "combination of signerName and labelSelector matched zero ClusterTrustBundles"
        if not bundles and source.get("optional") is not True:
            raise FailedMount(why)
        anchors = {
            block.der
            for bundle in bundles
            for block in pem_blocks(string_at(bundle, "spec", "trustBundle"))
        }
        return {string_at(source, "path"): certificates_text(sorted(anchors))}

    async def _named(self, name: str) -> list[JsonObject]:
        if name not in self._by_name:
            try:
                self._by_name[name] = [await self._api.get(Ref(CLUSTER_TRUST_BUNDLES, "", name))]
            except ApiError as error:
                if not is_not_found(error):
                    raise
                self._by_name[name] = []
        return self._by_name[name]

    async def _of_signer(self, signer: str) -> list[JsonObject]:
        if signer not in self._by_signer:
            found = await self._api.list(CLUSTER_TRUST_BUNDLES, fields=f"spec.signerName={signer}")
            self._by_signer[signer] = found.items
        return self._by_signer[signer]

"""The default StorageClass of a cluster that provisions hostPath volumes."""

from kvstore_kube.controllers.storage.volume_plan import PROVISIONER
from kvstore_kube.informer.api import Api, Ignoring, is_already_exists
from kvstore_kube.informer.resources import STORAGE_CLASSES


async def ensure_default_class(api: Api) -> None:
    """Create the class `standard`, so that claims without a class get a volume."""
    mark = "storageclass.kubernetes.io/is-default-class"
    metadata = {"name": "standard", "annotations": {mark: "true"}}
    with Ignoring(is_already_exists):
        await api.create(STORAGE_CLASSES, {"metadata": metadata, "provisioner": PROVISIONER})

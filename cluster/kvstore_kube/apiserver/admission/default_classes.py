"""DefaultStorageClass and DefaultIngressClass: an object without a class gets the default one."""

from kvstore_kube.apiserver.admission_interface import Attributes, Operation, Plugin
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.kube_api.built_in import PERSISTENT_VOLUME_CLAIMS, STORAGE_CLASSES
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.objects import JsonObject, member, object_at, string_at
from kvstore_kube.kube_api.resource import Resource


class _DefaultClass(Plugin):
    """Assigns the newest default class to objects that specify no class."""

    about: Resource
    classes: Resource
    field: str
    """The field of `spec` with the name of the class."""
    older: str
    """The legacy annotation that predates the field."""
    marks: tuple[str, ...]
    """Annotations that mark a class as the default; any one set to "true" suffices."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context

    async def mutate(self, attributes: Attributes) -> None:
        """Set the class of a new object."""
        resource, obj = attributes.resource, attributes.obj
        if (resource.group, resource.plural) != (self.about.group, self.about.plural):
            return
        if attributes.operation is not Operation.CREATE or attributes.subresource or obj is None:
            return
        is_named = member(obj, "spec", self.field) is not None
        if is_named or self.older in object_at(obj, "metadata", "annotations"):
            return
        if name := self._default():
            obj.setdefault("spec", {})[self.field] = name

    def _default(self) -> str:
        """Return the default class: if there are several, the newest, then the first by name."""
        entries = self._context.cache.range(self._context.prefix(self.classes))
        found = [object_at(entry.decoded(), "metadata") for entry in entries]
        defaults = sorted(
            filter(self._is_default, found), key=lambda metadata: string_at(metadata, "name")
        )
        newest = max(
            defaults, key=lambda metadata: string_at(metadata, "creationTimestamp"), default=None
        )
        return string_at(newest, "name")

    def _is_default(self, metadata: JsonObject) -> bool:
        annotations = object_at(metadata, "annotations")
        return any(annotations.get(mark) == "true" for mark in self.marks)


class DefaultStorageClass(_DefaultClass):
    """Assigns the default StorageClass to PersistentVolumeClaims."""

    about = PERSISTENT_VOLUME_CLAIMS
    classes = STORAGE_CLASSES
    field = "storageClassName"
    older = "volume.beta.kubernetes.io/storage-class"
    marks = (
        "storageclass.kubernetes.io/is-default-class",
        "storageclass.beta.kubernetes.io/is-default-class",
    )


class DefaultIngressClass(_DefaultClass):
    """Assigns the default IngressClass to Ingresses."""

    about = BY_PLURAL["networking.k8s.io", "v1", "ingresses"]
    classes = BY_PLURAL["networking.k8s.io", "v1", "ingressclasses"]
    field = "ingressClassName"
    older = "kubernetes.io/ingress.class"
    marks = ("ingressclass.kubernetes.io/is-default-class",)

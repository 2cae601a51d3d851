"""Renders objects, lists and watch events: in full, as a Table or as PartialObjectMetadata."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from kvstore.base.clock import Clock
from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.registry.reading import ListMeta
from kvstore_kube.apiserver.registry.selecting import Selection
from kvstore_kube.apiserver.request.negotiation import Form, Shape
from kvstore_kube.apiserver.storage.codec import (
    encode,
    item_bytes,
    list_bytes,
    object_bytes,
    object_of,
)
from kvstore_kube.apiserver.storage.watch_cache import Change, Entry
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.go_fields import zero_metadata
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.tables import partial_object, table

INITIAL_EVENTS_END = "k8s.io/initial-events-end"


@dataclass(frozen=True, slots=True, kw_only=True)
class Presenter:
    """Renders the objects of one resource in one negotiated form."""

    resource: Resource
    form: Form
    clock: Clock
    """Used to compute the Age column of tables."""
    include_object: str = "Metadata"
    """The `includeObject` policy for table rows: Metadata, Object or None."""

    @property
    def _schema_key(self) -> tuple[str, int]:
        """Identifies how stored objects are shaped, which a change of a CRD changes."""
        resource = self.resource
        return resource.api_version, resource.generation if isinstance(
            resource, CustomResource
        ) else 0

    @property
    def meta_api_version(self) -> str:
        """The version of tables and partial objects."""
        return f"meta.k8s.io/{self.form.meta_version}"

    def object_bytes(self, entry: Entry) -> bytes:
        """Encode one object."""
        if self.form.shape is Shape.OBJECT and rules.is_stored_form(self.resource):
            return object_bytes(entry.value, entry.revision)
        return encode(self.shown(self.served(entry)))

    def shown(self, obj: JsonObject) -> JsonObject:
        """Render an object, already in its served version, in the negotiated shape."""
        match self.form.shape:
            case Shape.OBJECT:
                return obj
            case Shape.PARTIAL:
                return self._partial(obj)
            case Shape.TABLE:
                metadata = {"resourceVersion": obj["metadata"].get("resourceVersion", "")}
                return self._table([obj], metadata)

    def shown_list(self, objects: Sequence[JsonObject]) -> JsonObject:
        """Render a list of objects that do not come from the store."""
        if self.form.shape is Shape.TABLE:
            return self._table(objects, {})
        if self.form.shape is Shape.PARTIAL:
            kind, version = "PartialObjectMetadataList", self.meta_api_version
            items = [self._partial(obj) for obj in objects]
        else:
            kind, version = self.resource.list_kind, self.resource.api_version
            items = [_untyped(obj) for obj in objects]
        return {"kind": kind, "apiVersion": version, "metadata": {}, "items": items}

    def list_bytes(self, entries: Sequence[Entry], meta: ListMeta) -> bytes:
        """Encode a list of objects."""
        if self.form.shape is Shape.TABLE:
            return encode(self._table([self.served(entry) for entry in entries], meta.to_json()))
        if self.form.shape is Shape.PARTIAL:
            items = [encode(self._partial(self.served(entry))) for entry in entries]
            kind = "PartialObjectMetadataList"
            return list_bytes(kind, self.meta_api_version, meta.to_json(), items)
        always = {"continue": ""} if self.resource.is_custom else {}
        return list_bytes(
            self.resource.list_kind,
            self.resource.api_version,
            always | meta.to_json(),
            [self._item(entry) for entry in entries],
        )

    def event_line(self, event: str, entry: Entry, *, is_first: bool) -> bytes:
        """Encode a watch event as a line. Only a watch's first Table has column definitions."""
        if self.form.shape is Shape.TABLE:
            metadata = {"resourceVersion": str(entry.revision)}
            shown = self._table([self.served(entry)], metadata, with_columns=is_first)
            return _line(event, encode(shown))
        return _line(event, self.object_bytes(entry))

    def view(self, selection: Selection) -> str:
        """Return a cache key shared by all watches that receive the same bytes for every change.

        Empty for tables, which cannot be shared: rows contain ages, and only the first event has
        column definitions.
        """
        if self.form.shape is Shape.TABLE:
            return ""
        return f"{self._schema_key} {self.form} {selection.labels} {selection.fields}"

    def change_line(self, event: str, change: Change, entry: Entry, *, is_first: bool) -> bytes:
        """Encode a change as a watch event, sharing the result with watchers of the same form."""
        if self.form.shape is Shape.TABLE:
            return self.event_line(event, entry, is_first=is_first)
        form = (event, self._schema_key, self.form)
        line = change.lines.get(form)
        if line is None:
            line = change.lines[form] = self.event_line(event, entry, is_first=False)
        return line

    def bookmark_line(self, revision: int, *, ends_initial_events: bool = False) -> bytes:
        """Encode a BOOKMARK event: the watch has sent all changes up to `revision`."""
        metadata: JsonObject = {"resourceVersion": str(revision)} | zero_metadata()
        if ends_initial_events:
            metadata["annotations"] = {INITIAL_EVENTS_END: "true"}
        if self.form.shape is Shape.TABLE:
            kept = {"resourceVersion": str(revision)}
            shown = self._table([], kept, with_columns=False)
            if ends_initial_events:
                # Clients read the annotation from a row's object.
                partial = {"kind": "PartialObjectMetadata", "apiVersion": self.meta_api_version}
                shown["rows"] = [{"cells": [], "object": partial | {"metadata": metadata}}]
            return _line("BOOKMARK", encode(shown))
        if self.form.shape is Shape.PARTIAL:
            obj = {"kind": "PartialObjectMetadata", "apiVersion": self.meta_api_version}
        else:
            obj = {"kind": self.resource.kind, "apiVersion": self.resource.api_version}
        return _line("BOOKMARK", encode(obj | {"metadata": metadata}))

    def served(self, entry: Entry) -> JsonObject:
        """Return a copy of an object in the requested version."""
        return rules.served_form(self.resource, object_of(entry.value, entry.revision))

    def _item(self, entry: Entry) -> bytes:
        if self.resource.is_custom:
            return self.object_bytes(entry)
        if rules.is_stored_form(self.resource):
            return item_bytes(entry.value, entry.revision)
        return encode(_untyped(self.served(entry)))

    def _partial(self, obj: JsonObject) -> JsonObject:
        return partial_object(obj) | {"apiVersion": self.meta_api_version}

    def _table(
        self, objects: Sequence[JsonObject], metadata: JsonObject, *, with_columns: bool = True
    ) -> JsonObject:
        result = table(
            rules.printer(self.resource),
            objects,
            datetime.fromtimestamp(self.clock.unix(), UTC),
            include=self.include_object,
            with_columns=with_columns,
        )
        return result | {"apiVersion": self.meta_api_version, "metadata": metadata}


def _untyped(obj: JsonObject) -> JsonObject:
    """Return an object without kind and apiVersion, as it is in a list of its kind."""
    return {name: value for name, value in obj.items() if name not in {"apiVersion", "kind"}}


def _line(event: str, obj: bytes) -> bytes:
    return b'{"type":"%b","object":%b}\n' % (event.encode(), obj.rstrip())


def error_line(status: JsonObject) -> bytes:
    """Encode the ERROR event that terminates a watch."""
    return _line("ERROR", encode(status))

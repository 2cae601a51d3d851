"""Renders objects, lists and watch events: in full, as a Table or as PartialObjectMetadata."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property

from kvstore.base.clock import Clock
from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.registry.reading import ListMeta
from kvstore_kube.apiserver.registry.selecting import Selection
from kvstore_kube.apiserver.request.negotiation import Form, Shape
from kvstore_kube.apiserver.storage.codec import (
    encode,
    item_bytes,
    object_bytes,
    object_of,
    partial_bytes,
    stored_bytes,
)
from kvstore_kube.apiserver.storage.entries import COPIES_PER_DECODING, Change, Entry
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.go_fields import zero_metadata
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.tables import partial_object, table

INITIAL_EVENTS_END = "k8s.io/initial-events-end"


@dataclass(frozen=True, kw_only=True)
class Presenter:
    """Renders the objects of one resource in one negotiated form."""

    resource: Resource
    form: Form
    clock: Clock
    """Used to compute the Age column of tables."""
    include_object: str = "Metadata"
    """The `includeObject` policy for table rows: Metadata, Object or None."""

    @cached_property
    def _is_stored_form(self) -> bool:
        return rules.is_stored_form(self.resource)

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
        if self.form.shape is Shape.TABLE:
            return encode(self.shown(self.served(entry)))
        whole = object_bytes(self._value(entry), entry.revision)
        if self.form.shape is Shape.PARTIAL:
            return partial_bytes(whole, self.meta_api_version)
        return whole

    def cost(self, entry: Entry) -> int:
        """Return the cost of rendering an object, for `slices`."""
        if self.form.shape is Shape.TABLE:
            # Rows that have an order of their own are sorted in one slice.
            return 0 if rules.printer(self.resource).order else entry.size
        return entry.size if self._known_value(entry) is None else entry.size // COPIES_PER_DECODING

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

    def envelope(self, meta: ListMeta) -> tuple[JsonObject, str]:
        """Return a list without its items, and the name of the field that takes them."""
        metadata = meta.to_json()
        if self.form.shape is Shape.OBJECT and self.resource.is_custom:
            metadata = {"continue": ""} | metadata
        field = "rows" if self.form.shape is Shape.TABLE else "items"
        return self.shown_list([]) | {"metadata": metadata}, field

    def items(self, entries: Sequence[Entry]) -> bytes:
        """Encode objects as the items or rows of a list, with commas between them."""
        if self.form.shape is Shape.TABLE:
            objects = [self.served(entry) for entry in entries]
            return encode(self._table(objects, {}, with_columns=False)["rows"])[1:-1]
        if self.form.shape is Shape.PARTIAL or self.resource.is_custom:
            return b",".join(map(self.object_bytes, entries))
        return b",".join([item_bytes(self._value(entry), entry.revision) for entry in entries])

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
        return object_of(self._value(entry), entry.revision)

    def _value(self, entry: Entry) -> bytes:
        """Return an object as it would be stored in the requested version, by today's schema."""
        if (value := self._known_value(entry)) is not None:
            return value
        resource = self.resource
        value = stored_bytes(rules.served_form(resource, entry.decoded()))
        if isinstance(resource, CustomResource):
            kept = entry.value if value == entry.value else value  # the usual case needs no copy
            entry.shaped[resource.api_version] = resource.serial, kept
        return value

    def _known_value(self, entry: Entry) -> bytes | None:
        resource = self.resource
        if self._is_stored_form:
            return entry.value
        serial, value = entry.shaped.get(resource.api_version, (None, None))
        return value if isinstance(resource, CustomResource) and serial == resource.serial else None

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

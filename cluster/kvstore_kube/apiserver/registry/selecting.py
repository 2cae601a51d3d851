"""Label and field selectors, which select objects for a list or a watch."""

from dataclasses import dataclass
from functools import partial

from kvstore_kube.apiserver.registry import rules
from kvstore_kube.apiserver.storage.entries import COPIES_PER_DECODING, Entry
from kvstore_kube.apiserver.storage.watch_cache import NO_FILTER, IndexFilter
from kvstore_kube.kube_api.accessors import name_of, namespace_of
from kvstore_kube.kube_api.errors import bad_request
from kvstore_kube.kube_api.field_selectors import (
    EVERY_FIELD,
    METADATA_NAME,
    METADATA_NAMESPACE,
    FieldSelector,
    check_known,
    parse_field_selector,
)
from kvstore_kube.kube_api.objects import JsonObject, member, string_at
from kvstore_kube.kube_api.resource import Resource
from kvstore_kube.kube_api.selectors import LabelSelector, SelectorSyntaxError, parse_label_selector


@dataclass(frozen=True, slots=True)
class Selection:
    """A label selector and a field selector. If both are empty, every object matches."""

    resource: Resource
    labels: LabelSelector
    fields: FieldSelector = EVERY_FIELD

    @property
    def is_everything(self) -> bool:
        """Whether there are no conditions."""
        return self.labels.is_everything and self.fields.is_everything

    @property
    def name(self) -> str | None:
        """The name that the field selector requires, if any."""
        return self.fields.required(METADATA_NAME)

    @property
    def namespace(self) -> str | None:
        """The namespace that the field selector requires, if any."""
        return self.fields.required(METADATA_NAMESPACE)

    def selects(self, entry: Entry) -> bool:
        """Whether an object is selected."""
        if not self.labels.is_everything and not self.labels.matches(entry.labels):
            return False
        return self.fields.is_everything or self.fields.matches(
            lambda name: self._field(name, entry)
        )

    def cost(self, entry: Entry) -> int:
        """Return the cost of `selects`, for `slices`."""
        if self.fields.is_everything or self.resource.api_version in entry.fields:
            return entry.size // COPIES_PER_DECODING
        return entry.size

    @property
    def wanted(self) -> IndexFilter:
        """The first equality requirement on a kind-specific field, used to index watchers."""
        for requirement in self.fields.requirements:
            if not requirement.negated and requirement.field in self.resource.fields:
                name = f"{self.resource.api_version} {requirement.field}"
                return IndexFilter(name, requirement.value, partial(self._field, requirement.field))
        return NO_FILTER

    def _field(self, name: str, entry: Entry) -> str:
        values = entry.fields.get(self.resource.api_version)
        if values is None:
            values = field_values(self.resource, entry.decoded())
            entry.fields[self.resource.api_version] = values
        return values.get(name, "")


def selection(resource: Resource, label_selector: str, field_selector: str) -> Selection:
    """Read the selectors of a request.

    Raises:
        ApiError: 400.
    """
    try:
        labels = parse_label_selector(label_selector)
    except SelectorSyntaxError as error:
        raise bad_request(str(error)) from None
    fields = EVERY_FIELD
    if field_selector:
        known = {METADATA_NAME, *resource.fields}
        if resource.is_namespaced:
            known.add(METADATA_NAMESPACE)
        fields = check_known(
            parse_field_selector(field_selector),
            known,
            renamed=resource.renamed_fields,
            is_generic=not resource.fields,
            is_namespaced=resource.is_namespaced,
        )
    return Selection(resource, labels, fields)


def field_values(resource: Resource, stored: JsonObject) -> dict[str, str]:
    """Return the selectable fields of a stored object."""
    obj = rules.served_form(resource, stored)
    values = {
        METADATA_NAME: name_of(obj),
        METADATA_NAMESPACE: namespace_of(obj),
    }
    for name, path in resource.fields.items():
        found = (
            _text(member(obj, *alternative.split(".")), alternative)
            for alternative in path.split("|")
        )
        values[name] = next(filter(None, found), "")
    return values


def _text(value: object, path: str) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):  # status.podIPs
        return ",".join(string_at(address, "ip") for address in value)
    if value is None:
        return _ZEROS.get(path, "")
    return str(value)


_ZEROS = {
    "spec.unschedulable": "false",
    "spec.hostNetwork": "false",
    "status.replicas": "0",
    "status.succeeded": "0",
    "spec.restartPolicy": "",
}

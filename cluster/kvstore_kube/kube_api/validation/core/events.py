"""Validates Events. Errors name the fields as the core group does, whichever group was used."""

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.validation.fields import Field

_CORE_NAMES = {
    "involvedObject": "regarding",
    "message": "note",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
}
"""The fields that have other names in events.k8s.io."""
_IMMUTABLE = (
    *("involvedObject", "reason", "message", "source", "firstTimestamp", "lastTimestamp", "count"),
    *("type", "eventTime", "action", "related", "reportingController", "reportingInstance"),
)
_BYTES_MAX = {"reportingInstance": 128, "action": 128, "reason": 128, "message": 1024}
_SERIES_MIN = 2


def core_event(new: Field, _: Field) -> None:
    """Check an Event of the core group, which has few rules unless it has an `eventTime`."""
    _common(new, new["reportingComponent"])


def _common(new: Field, controller: Field) -> None:
    namespace, about = new["metadata"]["namespace"].text, new["involvedObject"]["namespace"]
    if new["eventTime"]:
        matches = bool(about) or namespace in ("default", "kube-system")
    else:
        matches = namespace == (about.text or "default")
    if not matches:
        about.invalid("does not match event.namespace", about.text)
    if not new["eventTime"]:
        return
    controller.require()
    controller.follows(names.qualified_name)
    for name, most in _BYTES_MAX.items():
        if name != "message":
            new[name].require()
        if len(new[name].text.encode()) > most:
            new[name].invalid(f"can have at most {most} characters", "")


def _as_core(obj: Field) -> Field:
    return obj.holding(obj.value | {core: obj[name].value for core, name in _CORE_NAMES.items()})


def event(new: Field, old: Field) -> None:
    """Check an Event of events.k8s.io, of which only the series may change."""
    new = _as_core(new)
    _common(new, new["reportingController"])
    if not old.is_set:
        new["metadata"]["name"].follows(names.dns_subdomain)
    if (series := new["series"]).is_set and series.value != old["series"].value:
        if series["count"].number < _SERIES_MIN:
            series["count"].invalid("should be at least 2", "")
        series["lastObservedTime"].require()
    if not old.is_set:
        _new_event(new)
        return
    old = _as_core(old)
    for name in _IMMUTABLE:
        if name == "related":
            new[name].keeps(old[name])
        elif new[name] or old[name]:  # the core group stores empty values that this one omits
            new[name].holding(new[name].value or "").keeps(old[name])


def _new_event(new: Field) -> None:
    new["eventTime"].require()
    if new["type"].text not in ("Normal", "Warning"):
        new["type"].invalid(f"has invalid value: {new['type'].text}", "")
    for name in ("firstTimestamp", "lastTimestamp", "count", "source"):
        if new[name]:
            new[name].invalid("needs to be unset", "")

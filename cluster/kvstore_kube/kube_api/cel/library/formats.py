"""Named string formats: `format.dns1123Label().validate(self.name)`."""

from collections.abc import Callable
from dataclasses import dataclass

from kvstore_kube.kube_api import names
from kvstore_kube.kube_api.cel import types
from kvstore_kube.kube_api.cel.effort import spend
from kvstore_kube.kube_api.cel.library.common import matching
from kvstore_kube.kube_api.cel.library.urls import request_problem
from kvstore_kube.kube_api.cel.overloads import Cost, Estimate, function, method, scaled
from kvstore_kube.kube_api.cel.values import NONE, Extension, Optional
from kvstore_kube.kube_api.string_formats import string_format

_ESTIMATE_PER_STEP = 32


@dataclass(frozen=True, slots=True, eq=False)
class _Format(Extension):
    TYPE = types.FORMAT
    problems: names.NameRule
    pattern_size: int
    """The length of the regular expression that Kubernetes charges for."""


def _of_schemas(name: str, problem: str) -> names.NameRule:
    def problems(text: str) -> list[str]:
        is_valid = string_format(name)
        return [] if is_valid is not None and is_valid(text) else [problem]

    return problems


def _uri(text: str) -> list[str]:
    return [problem] if (problem := request_problem(text)) else []


_FORMATS = {
    "dns1123Label": _Format(names.dns_label, 30),
    "dns1123Subdomain": _Format(names.dns_subdomain, 60),
    "dns1035Label": _Format(names.dns_1035_label, 30),
    "qualifiedName": _Format(names.qualified_name, 60),
    "dns1123LabelPrefix": _Format(names.as_prefix(names.dns_label), 30),
    "dns1123SubdomainPrefix": _Format(names.as_prefix(names.dns_subdomain), 60),
    "dns1035LabelPrefix": _Format(names.as_prefix(names.dns_1035_label), 30),
    "labelValue": _Format(names.label_value, 40),
    "uri": _Format(_uri, 1103),
    "uuid": _Format(_of_schemas("uuid", "does not match the UUID format"), 70),
    "byte": _Format(_of_schemas("byte", "invalid base64"), 84),
    "date": _Format(_of_schemas("date", "invalid date"), 71),
    "datetime": _Format(_of_schemas("datetime", "invalid datetime"), 71),
}


def _validate(form: _Format, text: str) -> Optional:
    spend(10)
    return Optional(problems) if (problems := form.problems(text)) else NONE


def _named(name: str) -> Optional:
    return Optional(_FORMATS[name]) if name in _FORMATS else NONE


def _constant(form: _Format) -> Callable[[], _Format]:
    return lambda: form


_VALIDATE = Cost(
    lambda _, text: Estimate(scaled(text.size) * _ESTIMATE_PER_STEP),
    lambda form, text: matching(len(text), form.pattern_size),
)
OVERLOADS = (
    *(
        function(f"format.{name}", "-> format", _constant(named_format))
        for name, named_format in _FORMATS.items()
    ),
    function("format.named", "string -> optional(format)", _named),
    method("validate", "format, string -> optional(list(string))", _validate, _VALIDATE),
)

"""CustomResourceDefinitions: the rules in `crd`, and those that all webhooks share."""

from collections.abc import Iterator

from kvstore_kube.kube_api.crd import definition_errors, definition_status_errors
from kvstore_kube.kube_api.crd.conversion_checks import CLIENT
from kvstore_kube.kube_api.crd.definition import definition_warnings
from kvstore_kube.kube_api.validation.fields import Field, checker
from kvstore_kube.kube_api.validation.webhooks import check_service, check_url

_KIND = ("apiextensions.k8s.io", "CustomResourceDefinition")


@checker
def _definition(new: Field, old: Field) -> None:
    new.errors += definition_errors(new.value, old.value)
    conversion = new["spec"]["conversion"]
    client = conversion["webhook"]["clientConfig"].at(CLIENT)
    if conversion["strategy"].text != "Webhook" or client["url"].is_set == client["service"].is_set:
        return
    if client["url"].is_set:
        check_url(client["url"])
    else:
        check_service(client["service"])


def _warnings(new: Field, old: Field) -> Iterator[str]:
    yield from definition_warnings(new.value, old.value)


WARNINGS = {(*_KIND, ""): _warnings}
WRITE_CHECKS = {_KIND: _definition}
STATUS_CHECKS = {_KIND: definition_status_errors}

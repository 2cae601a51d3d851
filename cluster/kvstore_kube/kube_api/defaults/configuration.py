"""Defaults for the kinds that configure the API server."""

from kvstore_kube.kube_api.defaults.setting import default, each, struct
from kvstore_kube.kube_api.objects import JsonObject


def _api_service(obj: JsonObject) -> None:
    service = struct(obj, "spec").get("service")
    if isinstance(service, dict):
        default(service, port=443)


def _custom_resource_definition(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    names = struct(spec, "names")
    kind = str(names.get("kind") or "")
    default(names, singular=kind.lower(), listKind=f"{kind}List" if kind else None)
    conversion = spec.setdefault("conversion", {"strategy": "None"})
    if "webhook" in conversion and not any(conversion["webhook"].values()):
        del conversion["webhook"]
    service = conversion.get("webhook", {}).get("clientConfig", {}).get("service")
    if service is not None:
        service.setdefault("port", 443)
    for version in each(spec, "versions"):
        default(version, served=False, storage=False)
    stored = [version.get("name") for version in each(spec, "versions") if version["storage"]]
    unknown = {"conditions": None, "acceptedNames": {"plural": "", "kind": ""}}
    default(obj, status=unknown | {"storedVersions": stored[:1]})
    obj["status"]["storedVersions"] = obj["status"].get("storedVersions") or stored[:1]


def _flow_schema(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    spec["matchingPrecedence"] = spec.get("matchingPrecedence") or 1000


def _priority_level(obj: JsonObject) -> None:
    spec = struct(obj, "spec")
    if spec.get("type") == "Exempt":
        default(struct(spec, "exempt"), nominalConcurrencyShares=0, lendablePercent=0)
    limited = spec.get("limited")
    if limited is None:
        return
    default(limited, nominalConcurrencyShares=30, lendablePercent=0)
    queuing = struct(limited, "limitResponse").get("queuing")
    if queuing is not None:
        for name, value in (("queues", 64), ("handSize", 8), ("queueLengthLimit", 50)):
            queuing[name] = queuing.get(name) or value


SETTERS = {
    ("apiregistration.k8s.io", "APIService"): _api_service,
    ("apiextensions.k8s.io", "CustomResourceDefinition"): _custom_resource_definition,
    ("flowcontrol.apiserver.k8s.io", "FlowSchema"): _flow_schema,
    ("flowcontrol.apiserver.k8s.io", "PriorityLevelConfiguration"): _priority_level,
}

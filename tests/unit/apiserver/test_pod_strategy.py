"""The fields that the server sets on a new pod."""

from kvstore_kube.apiserver.registry.strategies.pods import compare_label_keys
from kvstore_kube.kube_api.objects import JsonObject
from tests.support.controllers.objects import pod


def term(**more: object) -> JsonObject:
    return {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "web"}}, **more}


def test_match_label_keys_are_merged_into_affinity_selectors() -> None:
    """Schedulers only read the selectors."""
    wish = {"weight": 1, "podAffinityTerm": term(mismatchLabelKeys=["release"])}
    silent = {"topologyKey": "zone", "matchLabelKeys": ["release"]}
    admitted = pod(
        "p",
        labels={"app": "web", "release": "2"},
        affinity={
            "podAntiAffinity": {
                "requiredDuringSchedulingIgnoredDuringExecution": [
                    term(matchLabelKeys=["release", "unknown"]),
                    silent,
                ],
                "preferredDuringSchedulingIgnoredDuringExecution": [wish],
            }
        },
    )
    compare_label_keys(admitted)
    affinity = admitted["spec"]["affinity"]["podAntiAffinity"]
    required, nothing = affinity["requiredDuringSchedulingIgnoredDuringExecution"]
    (preferred,) = affinity["preferredDuringSchedulingIgnoredDuringExecution"]
    release = {"key": "release", "values": ["2"]}
    assert required["labelSelector"]["matchExpressions"] == [release | {"operator": "In"}]
    assert preferred["podAffinityTerm"]["labelSelector"]["matchExpressions"] == [
        release | {"operator": "NotIn"}
    ]
    assert "labelSelector" not in nothing, "without a selector it selects nothing"

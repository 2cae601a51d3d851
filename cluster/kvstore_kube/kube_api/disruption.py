"""The DisruptionTarget condition, which marks a pod that the cluster is terminating."""

from kvstore_kube.kube_api.objects import JsonObject


def disruption_target(reason: str, message: str, now: str) -> JsonObject:
    """Build the DisruptionTarget condition, which a Job's pod failure policy can match."""
    return {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": now,
    }

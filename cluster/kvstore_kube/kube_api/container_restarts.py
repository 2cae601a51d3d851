"""Whether an exited container restarts. The API server holds the kubelet's reports to this."""

from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at


def should_restart(spec: JsonObject, container: JsonObject, exit_code: int) -> bool:
    """Apply a container's restart rules, then its restart policy, then that of its pod's spec."""
    for rule in list_at(container, "restartPolicyRules"):
        is_listed = exit_code in list_at(rule, "exitCodes", "values")
        if is_listed == (string_at(rule, "exitCodes", "operator") == "In"):
            return True
    policy = container.get("restartPolicy") or spec.get("restartPolicy") or "Always"
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)

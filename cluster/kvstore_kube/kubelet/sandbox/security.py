"""Computes a pod's Linux capabilities and sysctls. Pure."""

from collections.abc import Mapping

from kvstore_kube.kube_api.objects import JsonObject, list_at, member, object_at, string_at
from kvstore_kube.kubelet.runtime.interface import CAPABILITIES

_DEFAULT_CAPABILITIES = frozenset(
    {
        *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_RAW"),
        *("NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
    }
)
"""The default capabilities of containerd and Docker."""
_SAFE_NETWORK_SYSCTLS = frozenset(
    f"net.ipv4.{name}"
    for name in (
        *("ip_local_port_range", "ip_local_reserved_ports", "ip_unprivileged_port_start"),
        *("ping_group_range", "tcp_fin_timeout", "tcp_keepalive_intvl", "tcp_keepalive_probes"),
        *("tcp_keepalive_time", "tcp_rmem", "tcp_syncookies", "tcp_wmem"),
        *("tcp_notsent_lowat", "tcp_slow_start_after_idle"),
    )
)
_SAFE_IPC_SYSCTLS = frozenset({"kernel.shm_rmid_forced"})
_SWAPPED = str.maketrans("./", "/.")


def capabilities_of(container: JsonObject) -> tuple[int, ...] | None:
    """Return a container's capability bounding set; None if it is privileged."""
    security = object_at(container, "securityContext")
    if security.get("privileged") is True:
        return None
    changes = {
        change: {
            str(capability).upper().removeprefix("CAP_")
            for capability in list_at(security, "capabilities", change)
        }
        for change in ("add", "drop")
    }
    kept = frozenset(CAPABILITIES) if "ALL" in changes["add"] else _DEFAULT_CAPABILITIES
    if "ALL" in changes["drop"]:
        kept = frozenset()
    kept = (kept | changes["add"]) - changes["drop"]
    return tuple(number for number, name in enumerate(CAPABILITIES) if name in kept)


def settings_of(pod: JsonObject) -> Mapping[str, str]:
    """Return a pod's sysctls, by dotted name."""
    return {
        _dotted(string_at(sysctl, "name")): string_at(sysctl, "value")
        for sysctl in list_at(pod, "spec", "securityContext", "sysctls")
    }


def why_forbidden(pod: JsonObject) -> str:
    """Return an error message if a pod sets a sysctl that is not safe, otherwise ""."""
    for name in settings_of(pod):
        for names, host, kind in (
            (_SAFE_NETWORK_SYSCTLS, "hostNetwork", "net"),
            (_SAFE_IPC_SYSCTLS, "hostIPC", "ipc"),
        ):
            if name in names and member(pod, "spec", host) is True:
                return f'forbidden sysctl: "{name}" not allowed with host {kind} enabled'
        if name not in _SAFE_NETWORK_SYSCTLS | _SAFE_IPC_SYSCTLS:
            return f'forbidden sysctl: "{name}" not allowlisted'
    return ""


def _dotted(name: str) -> str:
    """Convert a slash-separated sysctl name to its dotted form."""
    slash, dot = name.find("/"), name.find(".")
    return name.translate(_SWAPPED) if slash >= 0 and (dot < 0 or slash < dot) else name

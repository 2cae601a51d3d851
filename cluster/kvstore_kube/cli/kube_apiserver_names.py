"""The admission plugin and flag names that kube-apiserver accepts, in any served release."""


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


PLUGINS = _names("""
    NamespaceLifecycle LimitRanger ServiceAccount TaintNodesByCondition PodSecurity Priority
    DefaultTolerationSeconds DefaultStorageClass StorageObjectInUseProtection
    PersistentVolumeClaimResize RuntimeClass DefaultIngressClass MutatingAdmissionWebhook
    ValidatingAdmissionPolicy ValidatingAdmissionWebhook ResourceQuota PodTopologyLabels
    MutatingAdmissionPolicy PodResizeValidator
""")
"""Plugins that are on by default, and can be disabled."""

OPTIONAL = _names("DenyServiceExternalIPs NodeRestriction OwnerReferencesPermissionEnforcement")
"""Plugins that are off by default, and can be enabled."""

ALWAYS_ON = _names("CertificateApproval CertificateSigning CertificateSubjectRestriction")

NEVER_ON = _names("""
    AlwaysAdmit AlwaysDeny AlwaysPullImages ClusterTrustBundleAttest
    EventRateLimit ExtendedResourceToleration ImagePolicyWebhook LimitPodHardAntiAffinityTopology
    NamespaceAutoProvision NamespaceExists
    PodNodeSelector PodTolerationRestriction
    NodeDeclaredFeatureValidator PodGroupProtection PodGroupWorkloadExists
""")

WITHOUT_EFFECT = _names("""
    admission-control aggregator-reject-forwarding-redirect
    allow-metric-labels allow-metric-labels-manifest api-audiences
    apiserver-count audit-log-batch-buffer-size audit-log-batch-max-size
    audit-log-batch-max-wait audit-log-batch-throttle-burst audit-log-batch-throttle-enable
    audit-log-batch-throttle-qps
    audit-log-truncate-enabled audit-log-truncate-max-batch-size
    audit-log-truncate-max-event-size audit-log-version
    audit-webhook-batch-buffer-size audit-webhook-batch-initial-backoff
    audit-webhook-batch-max-size audit-webhook-batch-max-wait audit-webhook-batch-throttle-burst
    audit-webhook-batch-throttle-enable audit-webhook-batch-throttle-qps
    audit-webhook-config-file audit-webhook-initial-backoff audit-webhook-mode
    audit-webhook-truncate-enabled audit-webhook-truncate-max-batch-size
    audit-webhook-truncate-max-event-size audit-webhook-version authentication-config
    authentication-token-webhook-cache-ttl authentication-token-webhook-config-file
    authentication-token-webhook-version authorization-config authorization-policy-file
    authorization-webhook-cache-authorized-ttl authorization-webhook-cache-unauthorized-ttl
    authorization-webhook-config-file authorization-webhook-version contention-profiling
    cors-allowed-origins debug-socket-path default-watch-cache-size delete-collection-workers
    disable-http2-serving disabled-metrics egress-selector-config-file
    emulation-forward-compatible enable-aggregator-routing enable-bootstrap-token-auth
    enable-garbage-collector enable-logs-handler enable-priority-and-fairness
    endpoint-reconciler-type etcd-compaction-interval etcd-count-metric-poll-period
    etcd-db-metric-poll-interval etcd-healthcheck-timeout etcd-readycheck-timeout
    etcd-servers-overrides event-ttl external-hostname goaway-chance
    http2-max-streams-per-connection kubelet-port kubelet-preferred-address-types
    kubelet-read-only-port kubelet-timeout kubernetes-service-node-port
    lease-reuse-duration-seconds livez-grace-period log-flush-frequency
    log-json-info-buffer-size log-json-split-stream log-text-info-buffer-size
    log-text-split-stream logging-format max-connection-bytes-per-sec min-request-timeout
    oidc-ca-file oidc-client-id oidc-groups-claim oidc-groups-prefix oidc-issuer-url
    oidc-required-claim oidc-signing-algs oidc-username-claim oidc-username-prefix
    peer-advertise-ip peer-advertise-port peer-ca-file permit-address-sharing
    permit-port-sharing profiling requestheader-extra-headers-prefix
    requestheader-group-headers requestheader-uid-headers requestheader-username-headers
    runtime-config-emulation-forward-compatible
    service-account-extend-token-expiration service-account-lookup
    service-account-signing-endpoint
    show-hidden-metrics-for-version shutdown-delay-duration
    shutdown-send-retry-after shutdown-watch-termination-grace-period storage-backend
    storage-initialization-timeout storage-media-type strict-transport-security-directives
    tls-cipher-suites tls-sni-cert-key tracing-config-file vmodule watch-cache
    watch-cache-sizes coordinated-leadership-lease-duration coordinated-leadership-renew-deadline
    coordinated-leadership-retry-period min-compatibility-version tls-curve-preferences
    default-not-ready-toleration-seconds default-unreachable-toleration-seconds
""")
"""Flags that are accepted but ignored."""

PROTECTIONS = {
    "--admission-control": "the default plugins run; use --enable-admission-plugins",
    "--aggregator-reject-forwarding-redirect": "redirects of aggregated servers reach the client",
    "--api-audiences": "tokens are checked against the issuer's audience only",
    "--audit-webhook-config-file": "no audit events are sent",
    "--authentication-config": "its JWT authenticators and anonymous rules do not apply",
    "--authentication-token-webhook-config-file": "the webhook is never asked",
    "--authorization-config": "its authorizers are never asked",
    "--authorization-policy-file": "its policy does not apply",
    "--authorization-webhook-config-file": "the webhook is never asked",
    "--egress-selector-config-file": "all connections are direct",
    "--etcd-servers-overrides": "all objects are stored in --etcd-servers",
    "--max-connection-bytes-per-sec": "no connection is throttled",
    "--oidc-issuer-url": "OIDC tokens are not accepted",
    "--service-account-signing-endpoint": "the external signer is never asked",
    "--strict-transport-security-directives": "no HSTS header is sent",
    "--tls-cipher-suites": "the default cipher suites are accepted",
    "--tls-curve-preferences": "the default key exchanges are accepted",
    "--tls-sni-cert-key": "all clients get the same certificate",
}
"""The ignored flags that promise protection, and what happens instead."""

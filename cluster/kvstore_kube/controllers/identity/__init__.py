"""Controllers that issue credentials.

X.509 certificates, service accounts and their tokens.

    certificate_requests   signs and cleans up CertificateSigningRequests
    certificate_authority  the CA, and the validation rules of the built-in signers
    pod_certificates       cleans up PodCertificateRequests; publishes the CA as a trust bundle
    service_accounts       the `default` ServiceAccount of each namespace
    account_tokens         populates service account token Secrets
    root_ca_publisher      the `kube-root-ca.crt` ConfigMap of each namespace
"""

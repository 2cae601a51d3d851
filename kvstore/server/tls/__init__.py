"""TLS contexts, certificate verification and certificate generation.

* `contexts` builds contexts from files, and reloads them when the files change.
* `verification` checks certificate chains by Go's rules, with the help of `openssl`, and against
  the CRLs that `revocations` loads.
* `certificates` generates CAs and certificates, for `--auto-tls` and for the local tools.
"""

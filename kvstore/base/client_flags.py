"""The global flags of etcdctl: the default and the help text of each.

Their names are also the keys of a profile and, as `ETCDCTL_*`, environment variables. They are
here, below the client, so that a command line can be parsed without importing it.
"""

PROFILE_VARIABLE = "KVSTORECTL_PROFILE"
CONTEXT_VARIABLE = "KVSTORECTL_CONTEXT"
CONTEXT_HELP = "Connect with the flags saved in this context"
FORMATS = ("simple", "json", "fields", "table", "protobuf")
STRINGS = {
    "endpoints": ("127.0.0.1:2379", "Endpoints to connect to, comma-separated"),
    "dial-timeout": ("2s", "Timeout for establishing a connection"),
    "command-timeout": ("5s", "Timeout for a request, including retries"),
    "keepalive-time": ("2s", "Idle time before a keepalive ping (at least 10s is used)"),
    "keepalive-timeout": ("6s", "Timeout for a keepalive ping"),
    "cacert": ("", "CA bundle that verifies the servers' certificates"),
    "cert": ("", "Client certificate for mTLS"),
    "key": ("", "Private key of --cert"),
    "user": ("", "NAME[:PASSWORD] to authenticate as; prompts if there is no password"),
    "password": ("", "Password, if --user does not include one"),
    "auth-jwt-token": ("", "JWT to use instead of --user and --password"),
    "discovery-srv": ("", "Discover the endpoints from this domain's SRV records"),
    "discovery-srv-name": ("", "Suffix of the SRV service name"),
    "max-request-bytes": ("0", "Ignored; accepted for compatibility with etcdctl"),
    "max-recv-bytes": ("0", "Ignored; accepted for compatibility with etcdctl"),
    "write-out": ("simple", f"Output format: {', '.join(FORMATS)}"),
}
BOOLEANS = {
    "hex": (False, "Print keys, values and IDs in hexadecimal"),
    "debug": (False, "Ignored; accepted for compatibility with etcdctl"),
    "insecure-transport": (True, "Connect without TLS, unless TLS files or https:// are given"),
    "insecure-discovery": (True, "Accept SRV records for endpoints without TLS"),
    "insecure-skip-tls-verify": (False, "Do not verify the servers' certificates (insecure)"),
}

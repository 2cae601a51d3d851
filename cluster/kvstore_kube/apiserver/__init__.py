"""A stateless Kubernetes API server on kvstore or etcd. Several replicas may share one store.

Internal: not part of the public API.

The layers, from the top; imports only point down (see the contract in pyproject.toml):

    server               wires up the parts, listens, and runs each request through the filters
    upkeep               provides the bootstrap objects, and the endpoints of the API's Service
    filters/             metrics, the audit log, and the faults and the report for tests
    proxy/               requests served by kubelets, pods, services and aggregated API servers
    endpoints/           HTTP handlers: resources, subresources, watches, reviews, discovery
    admission/           the admission plugins and their order
    crd_controller       establishes CRDs and serves their resources
    service_repair       makes the allocated cluster IPs and node ports agree with the Services
    bootstrap            the objects that every cluster has
    server_leases        which API servers are running
    stored_release       chooses the release to serve, and records it in the store
    migration            rewrites the stored objects when the release changes
    registry/            the verbs, written once for all kinds, with a `Strategy` for special ones
    authentication/      identifies the user of a request
    flow_control/        API Priority and Fairness
    context              the state shared by all requests
    authorization/       RBAC, and the Node authorizer
    admission_interface  `Plugin` and `Attributes`: all that the registry knows of admission
    conversion_webhooks  converts custom resources between versions
    serviceaccount/      signs and verifies service account tokens
    webhook_client       calls webhooks, at endpoints that `service_resolver` finds
    listener             the listening socket, and the timeouts of its connections
    storage/             transactions on etcd keys, and the watch cache
    config               the settings
    exchange             `Filter` and `Exchange`: all that the server knows of its filters
    request/             parses a request: path, options, media types, body
    admission_config     the file that configures admission plugins
    config_files         parses the files that flags name
    lazy_import          defers imports that only some requests need

Invariants:

- An object is stored as JSON in kube-apiserver's key layout. Its resourceVersion is not stored:
  it is the key's mod_revision. Every write is one transaction that compares that revision.
- The watch cache is never ahead of the store and never skips a revision. A consistent list reads
  the store's revision, waits for the cache to reach it, and is then served from memory.
- The cache is of one history of the store. Once a restore is noticed, no request uses the old one.
- A response has Retry-After only if its request has had no effect.
- Cached objects are shared and immutable. To modify one, decode a new copy.
- A watcher receives each matching change exactly once, in order. A watcher that cannot keep up
  is terminated, and the client resumes from its last resourceVersion.
- Errors are raised as `ApiError` where the cause is known, and rendered as a Status in one place.
"""

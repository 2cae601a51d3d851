"""The HTTP handlers of the API, and the encoding of their responses.

resources           the verbs on objects, and `ResourceRequest`, which all handlers take
subresources        status, scale, binding, eviction, token and the like
watching            watches, sent over `event_stream` or `web_sockets`
reviews             TokenReview and the access reviews
documents           version, health checks, OpenAPI, OIDC, and the `discovery` documents
component_statuses  the health of the control plane's components
presenter           renders objects in full, as a Table or as PartialObjectMetadata
responses           builds HTTP responses
"""

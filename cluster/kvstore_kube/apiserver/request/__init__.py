"""The parts of an HTTP request, parsed and validated. Depends on no server state.

info         verb, resource, namespace and name, from the method and path
user         the authenticated identity
options      the query parameters of the verbs
negotiation  the Accept and Content-Type headers
bodies       JSON, YAML and protobuf bodies
evaluation   runs CEL without holding up other requests
"""

"""The parts of an HTTP request, parsed and validated, and its limits. Depends on no server state.

info         verb, resource, namespace and name, from the method and path
user         the authenticated identity
options      the query parameters of the verbs
negotiation  the Accept and Content-Type headers
bodies       JSON, YAML and protobuf bodies
evaluation   runs CEL without holding up other requests
deadline     the time that a request may take
offloading   how a large request shares the CPU and memory with the others
"""

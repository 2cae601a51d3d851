"""Controllers that publish the endpoints and addresses of Services.

Both the Endpoints and the EndpointSlice API are maintained.

    service_endpoints  resolves a Service to pods and ports (pure)
    endpoints          the Endpoints controller
    endpoint_slices    the EndpointSlice controller
    slice_mirroring    mirrors custom Endpoints into EndpointSlices
    load_balancers     gives LoadBalancer Services their addresses
"""

"""Requests that are proxied to kubelets, pods, services and aggregated API servers.

connect           the handlers of the proxied subresources, behind CONNECT admission
proxying          the `proxy` subresource of nodes, pods and services
destinations      the addresses that `proxying` may connect to
link_rewriting    rewrites the links in proxied HTML
node_streams      exec, attach and port-forward
node_logs         container logs
resource_metrics  metrics.k8s.io, from the kubelets
aggregation       the aggregation layer: APIServices backed by other API servers
forwarding        forwards an HTTP request and streams the response back
upgrades          relays upgraded (WebSocket or SPDY) connections
"""

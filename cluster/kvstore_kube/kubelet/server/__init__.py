"""The kubelet's HTTP API, which the API server calls.

server            routes and authorization
streaming_server  upgrades exec, attach and port-forward requests
remote_command    exec and attach sessions, and their WebSocket protocols
port_forward      port-forward sessions
spdy_connection   SPDY streams, and exec and attach over them
resource_metrics  the CPU time and memory of the node, its pods and their containers
"""

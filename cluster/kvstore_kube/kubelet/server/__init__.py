"""The kubelet's HTTP API, which the API server calls.

server            routes
access            authenticates and authorizes clients
streaming_server  upgrades exec, attach and port-forward requests
remote_command    exec and attach sessions, and their WebSocket protocols
port_forward      port-forward sessions
spdy_connection   SPDY streams, and exec and attach over them
resource_metrics  what runs on the node, and the CPU time and memory that it uses
"""

"""The request path in one process: connections, calls, watches and the C kernel."""

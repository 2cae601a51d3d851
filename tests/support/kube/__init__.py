"""Kubernetes API servers, ours and the real one, and the requests that tests send them."""

"""etcd's gRPC services."""

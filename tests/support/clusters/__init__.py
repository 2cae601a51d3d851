"""Clusters of real server processes, of kvstore and of etcd, and their machines."""

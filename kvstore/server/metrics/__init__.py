"""Prometheus metrics and expvar."""

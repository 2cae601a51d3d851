"""Clients, loads and proxies that tests aim at a running cluster."""

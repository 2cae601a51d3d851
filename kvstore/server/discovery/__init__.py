"""Finds the other members of a cluster."""

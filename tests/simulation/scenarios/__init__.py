"""Directed scenarios on complete simulated members."""

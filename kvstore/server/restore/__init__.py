"""Restores a data directory from a backup."""

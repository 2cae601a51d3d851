"""Drivers for the project's tools: the command lines, and the web UI."""

"""Fakes, meters and drivers for the keyspace, the log, their files and backup targets."""

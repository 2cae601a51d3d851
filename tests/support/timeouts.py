"""For a test that waits for a real timeout, before which something else must have happened."""

TIMEOUTS_S = (0.1, 1.0, 10.0)
"""Try each until it has. The first keeps the test quick, and the last suits a busy machine."""

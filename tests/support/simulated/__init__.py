"""Members and clusters in virtual time, for directed tests."""

"""A member's background work."""

"""The HTTP endpoints of the client port."""

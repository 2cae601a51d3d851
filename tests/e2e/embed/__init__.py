"""`kvstore.embed`, with real processes."""

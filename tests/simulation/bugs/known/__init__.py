"""Open programs: twelve kinds of bugs that were tried on an earlier search."""

"""Open programs that the rule for `held_out` left over."""

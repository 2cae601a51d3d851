"""Programs that only measure the search. Do not read or run them while tuning it."""

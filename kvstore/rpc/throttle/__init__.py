"""Enforces the rate limits of users on one member (docs/internals/fairness.md).

`budget` has a user's token buckets and the requests that wait for them. `methods` puts the budgets
in front of the handlers, and `streams` in front of both directions of a stream. `response_sizes`
says what a request pays in advance.
"""

"""Token configuration errors; separate from `jwt_tokens`, which is slow to import."""

TTL_DEFAULT_S = 300.0


class JwtProblem(ValueError):
    """The options of `--auth-token=jwt,...` are invalid."""

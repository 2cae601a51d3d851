"""The HTTP endpoints of the client port.

- `endpoints`: the route table, with `/health`, `/version`, `/metrics` and `/debug/vars`.
- `health_checks`: the checks behind `/livez` and `/readyz`.
- `cors`, `same_origin`, `host_whitelist`: middleware for `--cors`, `--same-origin-only` and
  `--host-whitelist`.
"""

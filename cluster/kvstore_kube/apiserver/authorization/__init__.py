"""Authorization: `rbac` is the RBAC authorizer, and `default_roles` is its bootstrap policy."""

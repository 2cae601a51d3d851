"""Authentication.

`authenticator` identifies a request's user by client certificate or bearer token. `token_file`
reads the static token file. `impersonation` decides whom the request then acts as.
"""

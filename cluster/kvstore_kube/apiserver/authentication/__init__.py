"""Authentication.

`authenticator` identifies a request's user by client certificate or bearer token, and handles
impersonation. `token_file` reads the static token file.
"""

"""The web UI, served at `/ui/` by a member or by `kvstore ui`.

`page/` holds the static files: ES modules and one style sheet, with no build step. The UI uses the
JSON gateway (`/v3/...`), which etcd also has, so the server side is small: `page` serves the files,
and `relay` proxies requests to a cluster. `site` combines the two for `kvstore ui`.

In `page/`, `outline`, `seek`, `formats`, `differences` and `locks` are pure, `api` makes all
requests to the server, and the other modules render.
"""

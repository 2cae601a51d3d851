"""The web UI, served at `/ui/` by a member or by `kvstore ui`.

Internal: not part of the public API.

`page/` holds the static files: ES modules and one style sheet, with no build step. The UI uses the
JSON gateway (`/v3/...`), which etcd also has, and one document of its own, the `overview` of the
members. `page` serves the files. `relay` proxies requests to a cluster, which `upstream` connects
to and `exchange` speaks HTTP with. `site` combines `page` and `relay` for `kvstore ui`.

In `page/`, the modules that say so in their first lines are pure, and are tested without a browser.
`api` makes all requests to the server, and the other modules render.
"""

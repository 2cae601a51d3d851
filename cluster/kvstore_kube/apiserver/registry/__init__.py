"""The REST storage: the verbs, written once for all kinds and independent of HTTP handling.

    call       `RegistryCall`: the resource, object name, user and options of one operation
    reading    get and list, from the watch cache or the store; `selecting` has the selectors
    writing    create and update; `concurrency` retries them, `status` has the rules for /status
    patching   JSON, merge and strategic merge patches, and server-side apply
               `field_managers` converts objects for the managers of other versions
    deleting   delete and deletecollection: propagation, finalizers, grace periods
    strategy   per-kind hooks, implemented in `strategies/`
    rules      one interface to the schemas, defaults and validation in `kvstore_kube.kube_api`
    versions   converts between served and storage versions, with `conversion`

`binding`, `eviction`, `scaling` and `tokens` implement the subresources of those names.
"""

"""Kubernetes API machinery: schemas, decoding, patches, defaults, validation and tables. Pure.

Internal, except for what docs/reference/api.md lists.

Objects are unstructured JSON, as clients send it; there are no model classes. Schemas are data, and
functions operate on both. Nothing here has a clock, an RNG or a socket: `now`, random suffixes and
UIDs are arguments.

*Inputs are never mutated*, unless a function says "in place". Outputs share structure with their
inputs, so copy a result before you change it.

    objects, errors, field_errors            JSON accessors; Status errors; per-field errors
    accessors                                the metadata and conditions of any object
    resource, catalogue, schema, go_fields   the built-in resources and their schemas
    built_in                                 constants for the common ones, such as `PODS`
    release, feature_gates, runtime_config   what is served; `data` has each release's tables
    decoding, empties, protobuf, yaml_text   request bodies
    openapi, openapi_protobuf                the published OpenAPI documents
    patches, strategic_patch, apply          patch types, and server-side apply
    defaults, validation, metadata, names    defaulting and validation
    tags                                     the same and feature gates, from upstream's tags
    crd, cel, admission                      custom resources; CEL; admission control
    autoscalers                              conversion between their versions
    resource_metrics                         what `kubectl top` shows
    tables                                   the output of `kubectl get`
    selectors, field_selectors               label and field selectors
    access_selectors                         access reviews
    flow_control, default_levels             API Priority and Fairness
    quantity, times, cron_schedule           value types
    patterns, go_syntax                      Go's regular expressions and value formatting
    pem                                      PEM text
    string_formats                           the `format`s of strings in schemas and in CEL
    node_selection, volume_claims, apparmor  helpers for pods, which components share
    pod_resources, container_restarts        their resources and QoS class; their restart rules
    pod_references                           the objects that they use
    disruption                               their DisruptionTarget condition
    service_types                            what follows from the type of a Service

Start with `objects`, `errors`, `catalogue` and `schema`.
"""

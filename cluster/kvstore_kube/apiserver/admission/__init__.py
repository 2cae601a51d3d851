"""Admission plugins, which mutate or reject an object before it is stored.

Each implements `admission_interface.Plugin`. `mutate` runs before the object is validated and may
change `Attributes.obj`, the request's own copy. `validate` runs afterwards and can only reject, by
raising an `ApiError`.

`chain` defines the order: mutating plugins, policies and webhooks, object validation, validating
plugins, policies and webhooks. If a policy or a webhook changed the object, the mutating plugins
are reinvoked, so that an injected container also gets its token and default limits.

`requests` builds the admission request for webhooks and policies, and `policy_bindings` finds the
policies that apply. Every other module holds the plugins for the topic it is named after.
"""

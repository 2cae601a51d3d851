"""Helpers shared by the controllers.

The equivalent of the top level of Kubernetes' `pkg/controller`.

    pod_state     predicates on pods: active, ready, available
    ownership     controllerRefs: adoption and release
    expectations  writes that the informer cache does not reflect yet
    pod_owner     the base class of controllers that create pods
"""

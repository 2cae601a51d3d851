"""Controllers that delete objects that are no longer needed.

Dependents without owners, the contents of deleted namespaces, and old terminated pods.

    garbage_collector  cascading deletion by owner references
    ownership_graph    its dependency graph
    namespaces         empties and finalizes terminating namespaces
    pod_gc             limits the number of terminated pods
"""

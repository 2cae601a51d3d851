"""Server-side apply: tracks which manager owns which field, and how a write changes that.

    ownership     the two entry points: an update, and an apply, which may conflict
    shapes        which values fit a schema, and how their parts are owned
    structure     schema-guided field sets, comparison, merging and removal
    versions      objects in the versions of their managers, and the removal of abandoned fields
    last_applied  kubectl's annotation of client-side apply
    managers      the entries of `managedFields`
    paths         field paths, sets of paths, and their FieldsV1 encoding
    scales        ownership of a workload's replicas, as its Scale subresource shows it

The rules are those of structured-merge-diff, as Kubernetes uses it.
"""

from kvstore_kube.kube_api.apply.managers import Manager
from kvstore_kube.kube_api.apply.ownership import Writer, applied, check_configuration, updated
from kvstore_kube.kube_api.apply.scales import scale_managers, workload_managers

__all__ = [
    "Manager",
    "Writer",
    "applied",
    "check_configuration",
    "scale_managers",
    "updated",
    "workload_managers",
]

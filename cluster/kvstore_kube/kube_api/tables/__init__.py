"""Server-side printing: the tables that `kubectl get` shows.

Each kind has columns, and a function that returns an object's cells, including those that only `-o
wide` shows. Kinds without a printer have the columns Name and Created At.

`table` assembles tables. `pods`, `workloads`, `network`, `storage`, `policy`, `devices` and
`metrics` hold the printers, `cells` their helpers, and `json_path` evaluates the columns of CRDs.
"""

from kvstore_kube.kube_api.tables.table import custom_printer, partial_object, printer_of, table

__all__ = ["custom_printer", "partial_object", "printer_of", "table"]

"""Controllers that maintain the status of policy objects, which the API server enforces.

`disruption` handles PodDisruptionBudgets, and `resource_quota` ResourceQuotas.
"""

"""Authorization.

rbac           the RBAC authorizer
default_roles  its bootstrap policy
nodes          the Node authorizer, for kubelets
"""

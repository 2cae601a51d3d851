"""The controllers of PersistentVolumes (PVs) and PersistentVolumeClaims (PVCs).

The only built-in provisioner creates hostPath volumes.

    persistent_volumes  binding, provisioning and reclaiming
    volume_plan         builds the objects that it writes (pure)
    volume_protection   finalizers that protect PVs and PVCs in use
    default_class       the default StorageClass
    ephemeral_volumes   PVCs for generic ephemeral volumes
"""

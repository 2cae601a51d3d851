"""Restores a data directory from a backup.

`backup` implements `snapshot restore` and `snapshot status`. For backups taken from etcd, it uses
`etcd_backup` to convert the data, which `bolt_file` reads.
"""

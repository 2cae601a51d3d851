"""Restores a data directory from a backup, and converts backups from and to etcd's format.

`backup` implements `snapshot restore` and `snapshot status`. For backups taken from etcd, it uses
`etcd_backup` to convert the data, which `bolt_file` reads. The reverse is `etcd_export`, which
writes through `bolt_writer`. `auth_reader` reads only the users and roles, of either format.
"""

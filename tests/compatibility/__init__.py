"""Backward compatibility: the data, client code and clusters of released versions keep working.

`releases/` has one directory per release, recorded by that release itself:

* `stopped.tar.xz`, `killed.tar.xz`: the data directories of a member that was stopped, and of one
  that was killed during writes; `cluster.tar.xz`: those of three members and a learner;
* `backup.kvstore.xz`: a backup of the stopped member;
* `continuous_backup.tar.xz`: a continuous backup, with the states that it restores;
* `contents.json.xz`: the contents of each store, and the last writes that it acknowledged;
* `embedded.tar.xz`: embedded nodes, with a read replica, rate limits and authors;
* `history.jsonl.xz`: a history from its `kvstore chaos run`;
* `surface.json.xz`: its public API, commands, flags and HTTP routes;
* `examples.json.xz`: the code examples of its documentation;
* `kube.json.xz`: the store of a Kubernetes cluster, which `kube` records and checks.

`test_stored_data` and `test_public_surface` check the current code against these. The tests of the
documentation also run the examples that it no longer has (`tests/support/readme.py`). `make
upgrade` (`upgrade`) does a rolling upgrade of a cluster, a rolling downgrade, and a second upgrade
that ends with the rise of the cluster version, if it can rise. It starts from each release.
`deployment` upgrades the cluster of a release's guide, with users, TLS and a continuous backup.

`programs/` has programs in the style of each release's users. `test_plans` replays plans that the
simulation of 0.3.0 has found. `released_tests`, a part of `make upgrade`, runs 0.3.0's own tests.

`backups/` has a continuous backup in each format version, which `test_backups` restores.

After a release, put its commit into `released.py` and `kube/objects.py`. Before anything is added
to docs/reference/api.md, which `surface` reads, run `python -m tests.compatibility.record`, then
`python -m tests.compatibility.kube.upgrade --record`.
The directories of earlier releases never change.
"""

"""`kvstore bench shapes`: the server's CPU time for each kind of request, beside etcd's.

* `dataset` defines the stored keys, and `catalog` the requests.
* `session` is the client of one server, and `meter` reads what that server uses.
* `run` starts the servers, measures them, and compares their responses.
* `tables` formats the results, and `command` is the command line.
"""

"""A polite client's latency while another client floods the same member.

`catalog` has the keys and the requests, `run` measures, `table` presents the results, and `command`
is the command line.
"""

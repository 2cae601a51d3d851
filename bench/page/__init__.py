"""`python -m bench page`: measures every figure of the performance page, and writes it.

* `parts` has the measurements, each of which can be repeated alone.
* `run` keeps their results, and decides whether they may be published.
* `tables` chooses the rows, and writes them into the documents.
* `charts` draws them, and the timeline of a leader's `crash`.
* `command` is the command line.
"""

"""Seeds that once failed. Every run starts with them.

A seed reproduces a history only as long as the random draws stay the same, so any change to a
profile or workload alters it. Each bug that mattered also has a directed test.
"""

MEMBERS = (
    4,  # an extended pause reordered link-up and link-down events
    12,  # a spare WAL segment was mistaken for one in use
    42,  # the operator added a voter as its last change, and never started it
    149,  # a demotion followed the addition of a voter that never started, and cost the quorum
    178,  # a higher term arrived while the WAL waited for space, and the member stopped
    250,  # a client's timeout was shorter than the pause that a frozen leader may cause
    422,  # 117 leases, at one for each entry, took longer to expire than the cluster was given
    1577,  # a healed machine lost messages again after a restart, so no snapshot arrived whole
    2909,  # a refusal sent to an earlier incarnation caused a batch to be applied twice
    3603,  # a client's message reached a member after a power cut, which applied an entry again
    3917,  # members had swept a page of authors differently, with the same authors
    4188,  # a large record took the next segment's file, and the member stopped
    5083,  # two members lost their keyspaces, and crashes in their repairs emptied both disks
    8544,  # a log was damaged while the removal of another voter was under way
    9170,  # the disk filled up during a long delete, and the member stopped
    9240,  # a resumed member forwarded a removal during the final client requests
    9616,  # a response to an earlier incarnation reported the wrong lease as expired
    9817,  # a removed member did not stop, because only one of the voters that it knew was left
)

EVERYTHING = (
    88,  # a restore's goal was just before the first full backup of a new chain
    382,  # an emptied member was started as a founder, with a list that had changed since
    426,  # a log was lost while another member's successor had no vote yet
)

FOUNDING = (214,)  # a replica that was left from an earlier restore stopped the restored member

RECIPES = (54,)  # a marker's lease was revoked, so the counter could not learn an outcome

"""Bounds the pages and values that each shape of `kvstore bench shapes` reads.

A bound follows from what the shape must look at, and from how many of those records fit in a page.
"""

from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from math import ceil
from mmap import PAGESIZE
from unittest.mock import patch

import pytest

from kvstore.backend.backend import SLICE_BYTES
from kvstore.mvcc.layout import HEAD_BYTES, HISTORY_BYTES
from kvstore.mvcc.long_values import HEAD_BYTES_MAX
from kvstore.rpc.list_reply import KEPT_BYTES_MAX, SHORT_BYTES_MAX
from kvstore_bench.shapes.catalog import SHAPES, Kind
from kvstore_bench.shapes.dataset import DIRECTORY_KEYS, GROUP_KEYS, Dataset, Prefix
from kvstore_bench.shapes.session import LARGE_VALUE, Session, digest
from tests.perf.page_meter import PageMeter
from tests.support.rpc.kernel import built_kernel

pytestmark = pytest.mark.slow

KEYS = 1000
DATASETS = [
    Dataset(value_bytes=100, keys=KEYS, is_random=True),
    Dataset(value_bytes=1024, keys=KEYS, is_random=False),
    Dataset(value_bytes=2 * PAGESIZE, keys=KEYS, is_random=True),
]
"""Values in the heads, in shared leaves, and on pages of their own."""
HISTORY = 5 * KEYS
"""The records of a dataset: objects twice, the queue and its tombstones, and the leased keys."""
KEY_BYTES = len(Prefix.OBJECTS.key(0))
FRAMING_BYTES = 40
"""A node's header and offset, a revision as tree key, and the other fields of a KeyValue."""
DESCENT_PAGES = 8
"""A path from the root to a leaf, in two trees."""
COMMIT_PAGES = 32
"""A commit replaces such a path in each tree that it changes, and in LMDB's own two."""
LARGE_PAGES = ceil(len(LARGE_VALUE) / PAGESIZE) + 1


@dataclass(frozen=True, kw_only=True)
class Need:
    """What a shape cannot avoid reading."""

    heads: int = 0
    """Adjacent heads."""
    records: int = 0
    """Adjacent records of the history, without their long values."""
    versions: int = 0
    """Records of the history that are found through their keys, without their long values."""
    values: int = 0
    """The values that are loaded."""
    pages: int = 0
    """Anything else."""
    passes: int = 2
    """A read that is not short starts again on a pinned view. A write's commit verifies the pages
    that it replaces."""


FIRST_OF_ALL = Need(heads=KEYS, values=1)
"""The response counts all keys, but has one value."""
HEADS_ONLY = Need(heads=KEYS)
WHOLE_HISTORY = Need(records=HISTORY, values=4 * KEYS + 1, pages=LARGE_PAGES)
SMALL_WRITE = Need(values=1, pages=COMMIT_PAGES, passes=1)
NEEDS = {
    "lock-owner": FIRST_OF_ALL,
    "lock-predecessor": FIRST_OF_ALL,
    "last-key": FIRST_OF_ALL,
    "first-key": FIRST_OF_ALL,
    "behind-deleted": FIRST_OF_ALL,
    "changed-since": HEADS_ONLY,
    "count": HEADS_ONLY,
    "keys-only": HEADS_ONLY,
    "list": Need(heads=KEYS, values=KEYS),
    # The headers of both versions are read, and then the value of the older one.
    "list-past": Need(heads=KEYS, versions=3 * KEYS, values=KEYS),
    "compare-prefix": HEADS_ONLY,
    # The history is ordered by revision, so a watcher passes the changes of all other keys. A step
    # ends within a slice, which the next one reads again.
    "catch-up": WHOLE_HISTORY,
    "catch-up-prev-kv": replace(WHOLE_HISTORY, versions=KEYS),
    "catch-up-keys": WHOLE_HISTORY,
    "watchers": Need(passes=0),
    "get-large": Need(pages=LARGE_PAGES, values=1, passes=1),
    "kube-pages": Need(heads=2 * KEYS, values=KEYS),  # the first page counts all keys
    "coredns-service": Need(heads=GROUP_KEYS, values=GROUP_KEYS, passes=1),
    "coredns-name": Need(heads=1, values=1, passes=1),
    "vault-list": Need(heads=DIRECTORY_KEYS, passes=1),
    "hash": replace(WHOLE_HISTORY, passes=1),
    "snapshot": replace(WHOLE_HISTORY, heads=3 * KEYS),
    "kube-update": SMALL_WRITE,
    "vault-lock": SMALL_WRITE,
    "grant-revoke": SMALL_WRITE,
    "put-large": SMALL_WRITE,
    # Each put looks for its head. The commit visits the new leaves, and then measures them.
    "load": Need(heads=KEYS, records=2 * KEYS, pages=KEYS + COMMIT_PAGES, passes=1),
    # Each superseded record is removed, and the queue's heads with their tombstones.
    "compact": Need(heads=KEYS, records=HISTORY, pages=KEYS + COMMIT_PAGES),
    "delete-prefix": Need(heads=KEYS, records=KEYS, pages=COMMIT_PAGES),
    # The keys of a lease need not be adjacent, so each head is looked up.
    "revoke": Need(heads=2 * KEYS, records=KEYS, pages=KEYS + COMMIT_PAGES),
}
UNBOUNDED = {
    "idle": "sends nothing",
    "metrics": "reads no keys",
    "defragment": "copies every page",
    **dict.fromkeys(
        ("json-list", "json-put", "patroni-cluster", "patroni-heartbeat", "apisix-resume"),
        "the gateway makes the same calls as a gRPC client",
    ),
}


def pages_of(need, dataset):
    """Return the pages that one pass reads."""
    record_bytes = KEY_BYTES + FRAMING_BYTES + HISTORY_BYTES + dataset.value_bytes
    head_bytes = 2 * KEY_BYTES + FRAMING_BYTES + HEAD_BYTES
    is_in_head = head_bytes + dataset.value_bytes <= HEAD_BYTES_MAX
    own_pages = ceil(record_bytes / PAGESIZE) if record_bytes > PAGESIZE / 2 else 0
    records_per_leaf = PAGESIZE // (FRAMING_BYTES if own_pages else record_bytes)
    # A split leaves a page half full. The history is appended, which fills its pages.
    heads_per_leaf = PAGESIZE / 2 // (head_bytes + is_in_head * dataset.value_bytes)

    versions = need.versions or (0 if is_in_head or need.records else need.values)
    pages = need.heads / heads_per_leaf + need.records / records_per_leaf
    pages += versions if dataset.is_random else versions / records_per_leaf
    if own_pages:  # a record's header is on the first page of its value
        pages += max(need.records + versions - need.values, 0) + own_pages * need.values
    return ceil(pages) + need.pages + DESCENT_PAGES


def reads_of(need, dataset):
    """Return the pages that all passes read."""
    reads = need.passes * pages_of(need, dataset)
    if need.heads and need.values * dataset.value_bytes > KEPT_BYTES_MAX:
        # Such a response is measured and then sent, after an attempt to send it in one step.
        tried = (SHORT_BYTES_MAX + SLICE_BYTES) // dataset.value_bytes
        reads += pages_of(Need(heads=tried, values=tried), dataset)
    return reads


@dataclass(frozen=True)
class Touched:
    reads: int
    values: int
    """Only those with pages of their own."""


@contextmanager
def filled(directory, dataset):
    with closing(PageMeter(directory)) as meter:
        with patch("grpc.insecure_channel", return_value=meter):
            session = Session("unused:0", dataset)
        session.fill(list(Prefix))
        yield meter, session


@pytest.fixture(scope="module", params=DATASETS, ids=lambda dataset: dataset.title)
def measured(request, tmp_path_factory):
    """A dataset, and what each shape touched in it. They run in order, as some change it."""
    touched = {}
    with filled(tmp_path_factory.mktemp("member"), request.param) as (meter, session):
        for name in NEEDS:
            ends = meter.value_ends()
            with meter.counting() as reads:
                SHAPES[name].send(session)
            touched[name] = Touched(reads.total(), len(ends & reads.keys()))
    return request.param, touched


@pytest.mark.parametrize("name", NEEDS)
def test_a_shape_reads_only_what_it_needs(measured, name):
    dataset, touched = measured
    assert touched[name].values <= NEEDS[name].values
    assert touched[name].reads <= reads_of(NEEDS[name], dataset)


def test_the_kernel_loads_no_value_that_its_model_does_not(tmp_path):
    native = built_kernel()
    with filled(tmp_path, replace(DATASETS[-1], keys=300)) as (meter, session):
        ends = meter.value_ends()
        for shape in (SHAPES[name] for name in NEEDS if SHAPES[name].kind is Kind.READ):
            with meter.counting() as reads:
                expected = digest(shape.send(session))
            with meter.forbidding(ends - reads.keys(), native):
                assert digest(shape.send(session)) == expected, shape.title


def test_the_meter_sees_what_a_list_must_read(measured):
    dataset, touched = measured
    assert touched["list"].reads >= KEYS * dataset.value_bytes / PAGESIZE
    assert touched["list"].values == (KEYS if dataset.value_bytes > PAGESIZE else 0)


def test_every_shape_has_a_bound_or_a_reason():
    assert list(NEEDS) == [name for name in SHAPES if name not in UNBOUNDED]

"""The unused space within the pages of the history, which the quota leaves out."""

import random
from contextlib import closing

import pytest

from kvstore.backend.lmdb_backend import LmdbBackend
from kvstore.backend.schema import REVISIONS
from kvstore.base.limits import GIB
from tests.support.features import PAGE_BYTES

SIZES = [[100], [1000], [4096], [0, 2000, 2040, 4080, 4081, 70_000]]


def opened(directory):
    return closing(LmdbBackend(directory, quota_bytes=GIB, has_checksums=True))


@pytest.mark.parametrize("seed", range(12))
def test_the_size_without_slack_follows_the_records_however_they_are_packed(tmp_path, seed):
    rng, stored, revision = random.Random(seed), {}, 0
    for _ in range(3):
        with opened(tmp_path) as backend:
            for _ in range(6):
                txn = backend.begin_write(is_short=True)
                for _ in range(rng.choice([0, 1, 600])):
                    revision += 1
                    key, size = revision.to_bytes(16), rng.choice(SIZES[seed % len(SIZES)])
                    txn.append(REVISIONS, key, bytes(size))
                    stored[key] = size
                for key in rng.sample(list(stored), int(len(stored) * rng.choice([0, 0, 0.7, 1]))):
                    txn.delete(REVISIONS, key)
                    del stored[key]
                txn.commit()
                assert 0 <= backend.slack_bytes < backend.live_bytes
                backend.commit_shared()

                overhead = backend.live_bytes - backend.slack_bytes - sum(stored.values())
                assert 26 * len(stored) < overhead < 128 * len(stored) + 8 * PAGE_BYTES
            backend.save()
            followed = backend.slack_bytes
        with opened(tmp_path) as backend:
            assert backend.slack_bytes == followed

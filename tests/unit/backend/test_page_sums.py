"""The table of a checkpoint's checksums, for a file of more pages than one step takes."""

from array import array
from types import SimpleNamespace

import google_crc32c

from kvstore.backend.page_sums import sums_in_use


def test_a_long_table_lacks_the_free_pages_and_has_the_digest_of_its_bytes():
    sums, free = array("I", range(1, 150_000)), (2, 65_535, 65_536, 139_999)
    freelist = SimpleNamespace(pages=140_000, entries=lambda: [array("Q", free).tobytes()])
    expected = sums[: freelist.pages]
    for page in free:
        expected[page] = 0

    in_use = sums_in_use(4096, sums, freelist)

    assert in_use.table == expected
    assert in_use.digest == google_crc32c.value(expected.tobytes())
    assert all(sums)

"""Programs that were written without knowledge of the search, and checked only with fixed plans."""

import time

from kvstore.client import OutcomeUnknown, Unavailable


def retried_blocking(call, *args, **options):
    """Repeat a blocking call until the store responds."""
    while True:
        try:
            return call(*args, **options)
        except (Unavailable, OutcomeUnknown):
            time.sleep(1)

"""What an import reports when the server fails before its first batch is written."""

import pytest

from kvstore.base.errors import OutcomeUnknown, PermissionDenied, SpaceExceeded, TooManyOperations
from kvstore.ctl.documents.conversion import Setting
from kvstore.ctl.failure import Stop
from kvstore.ctl.importing import put_all


class FailingStore:
    """Fails each transaction with the next error, and shows its status only to root."""

    def __init__(self, errors: list[Exception]) -> None:
        self._errors = iter(errors)

    def txn(self, **_branches: object) -> None:
        raise next(self._errors)

    def exchange(self, _call: object) -> None:
        raise PermissionDenied


@pytest.mark.parametrize(
    ("errors", "report"),
    [
        ([SpaceExceeded()], "Nothing was written."),
        ([OutcomeUnknown()], "unknown (all or none): 2 keys, a (line 1) to b (line 2)"),
        ([TooManyOperations(), OutcomeUnknown()], "Nothing was written."),
        ([TooManyOperations(), SpaceExceeded()], "Nothing was written."),
    ],
)
def test_only_a_lost_response_to_a_write_leaves_keys_in_doubt(
    errors: list[Exception], report: str
) -> None:
    settings = [Setting(key=b"a", value=b"", line=1), Setting(key=b"b", value=b"", line=2)]
    with pytest.raises(Stop) as stopped:
        put_all(FailingStore(errors), settings, lambda: False)  # type: ignore[arg-type]  # a fake
    assert stopped.value.code == 1
    assert report in stopped.value.message

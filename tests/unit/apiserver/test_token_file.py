from pathlib import Path

import pytest

from kvstore_kube.apiserver.authentication.token_file import read
from kvstore_kube.apiserver.request.user import User


def test_a_line_is_a_token_and_its_user(tmp_path: Path) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text('a,ann,7,"staff,system:masters"\n\nb,bob,\n')
    assert read(path) == {
        "a": User("ann", ("staff", "system:masters", "system:authenticated"), "7"),
        "b": User("bob", ("system:authenticated",)),
    }


@pytest.mark.parametrize(
    ("line", "why"),
    [
        ("secret,ann", "found 2 columns"),
        ("secret,ann,7,staff,system:masters", "found 5 columns"),
        (",ann,7", "empty"),
        ("secret,,7", "empty"),
        ("secr\u00e9t,ann,7", "not ASCII"),
        ("first,ann,7", "duplicate token"),
        ('secret,ann,7,"staff', "unexpected end"),
    ],
)
def test_an_error_names_the_line_but_not_the_token(tmp_path: Path, line: str, why: str) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text(f"first,ann,7\n{line}\n", encoding="utf-8")
    with pytest.raises(ValueError, match=f"line 2: .*{why}") as caught:
        read(path)
    assert "secret" not in str(caught.value)


def test_a_file_is_read_as_spreadsheets_save_it(tmp_path: Path) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text('a, ann ,7,"staff, dev"\r\n,,,\r\n', encoding="utf-8-sig")
    assert read(path) == {"a": User("ann", ("staff", "dev", "system:authenticated"), "7")}


def test_a_header_row_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text("Token,User,UID,Groups\nsecret,ann,7\n")
    with pytest.raises(ValueError, match="line 1: this line is a header row"):
        read(path)


def test_trailing_empty_columns_are_ignored(tmp_path: Path) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text("a,ann,7,staff,,\n")
    assert read(path)["a"].groups == ("staff", "system:authenticated")


@pytest.mark.parametrize(("separator", "name"), [(";", "semicolons"), ("\t", "tabs")])
def test_a_wrong_separator_is_reported(tmp_path: Path, separator: str, name: str) -> None:
    path = tmp_path / "tokens.csv"
    path.write_text(separator.join(("secret", "ann", "7", '"staff,dev"')))
    with pytest.raises(
        ValueError, match=f"line 1: columns are separated by {name}, expected commas"
    ):
        read(path)

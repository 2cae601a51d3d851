"""The user on whose behalf a request runs."""

from typing import NamedTuple

ROOT_USER = "root"
ROOT_ROLE = "root"
"""The role with all permissions. It can be granted without being added first."""


class Identity(NamedTuple):
    """A user, as authenticated at one auth revision."""

    name: str
    revision: int
    """The auth revision at authentication; 0 for an anonymous caller."""


ANONYMOUS = Identity("", 0)

"""The right with which a stream was opened. It outlasts the token, but not a change of its user."""

from kvstore.auth import Access, AuthStore, Identity
from kvstore.auth.permissions import UserPermissions
from kvstore.base.errors import PermissionDenied, Unavailable
from kvstore.base.key_range import KeyRange


class CredentialsChanged(Unavailable):
    """With this code, a client that has the new credentials resumes its watches."""

    message = "kvstore: the password has changed, or authentication was enabled: log in again"


class Grant:
    """What a stream's user may read."""

    def __init__(self, store: AuthStore, user: str, *, has_token: bool) -> None:
        """`user` is empty while authentication is off."""
        self._user = user
        self._stamp = store.password_stamp(user) if has_token else None
        self._restrictions: UserPermissions | None = None
        self.refresh(store)

    def refresh(self, store: AuthStore) -> bool:
        """Follow the users and roles; return whether this user's permissions have changed.

        Raises:
            PermissionDenied, CredentialsChanged: the stream must end.
        """
        if store.is_enabled and not self._user:
            raise CredentialsChanged
        before = self._restrictions
        self._restrictions = store.restrictions(Identity(self._user, store.revision))
        if store.is_enabled and self._stamp not in (None, store.password_stamp(self._user)):
            raise CredentialsChanged
        return self._restrictions is not before

    def allows(self, keys: KeyRange | None) -> bool:
        """Whether the user may read `keys`; for None, whether it has the role root."""
        granted = self._restrictions
        return granted is None or (keys is not None and granted.allow(Access.READ, keys))

    def check(self, store: AuthStore, keys: KeyRange | None) -> None:
        """Raise if the user has lost the right that `allows` tests."""
        if self.refresh(store) and not self.allows(keys):
            raise PermissionDenied

"""Users, roles and permissions: the replicated part of authentication and RBAC.

Internal: not part of the public API.

`store` holds users and roles and authorizes requests; `permissions` merges key ranges.
`simple_tokens` and `jwt_tokens` resolve a token to an `Identity`, `passwords` hashes passwords, and
`problems` defines configuration errors. The package is pure: apply changes the store within its
transaction, so every member reaches the same decision, and callers pass in the time.

The auth revision counts changes to users and roles. A request carries the revision at which its
caller was authenticated, and is refused if the store's revision is newer when it is applied.

Reading order: `identity`, `permissions`, `store`, then the tokens.
"""

from kvstore.auth.identity import ANONYMOUS, ROOT_ROLE, ROOT_USER, Identity
from kvstore.auth.permissions import Access
from kvstore.auth.store import AuthStore

__all__ = ["ANONYMOUS", "ROOT_ROLE", "ROOT_USER", "Access", "AuthStore", "Identity"]

"""The behavior that every backup `Target` must have."""

from kvstore.backup.target import Target


def check_target(target: Target) -> None:
    """Exercise an empty target."""
    assert (target.get("a/b"), target.files("a"), target.folders("")) == (None, {}, [])
    for name in ("a/b/1", "a/b/2", "a/c/d/3", "ab/4"):
        target.put(name, b"old")
        target.put(name, name.encode())
    assert target.get("a/c/d/3") == b"a/c/d/3"
    assert target.files("a") == {"a/b/1": 5, "a/b/2": 5, "a/c/d/3": 7}
    assert (target.folders(""), target.folders("a")) == (["a", "ab"], ["a/b", "a/c"])
    target.delete([])
    target.delete(["a/b/1", "a/c/d/3", "a/none/5"])
    assert (target.get("a/b/1"), target.files("a")) == (None, {"a/b/2": 5})

"""The programs that tests need besides Python's packages, and what happens if one is missing.

`make test-all` fails without them, `make test` never uses them, and a bare `pytest` skips.
"""

import os
import shutil
import sys
from typing import NoReturn

import pytest

from kvstore.testing.member_clock import libfaketime

TIER = os.environ.get("KVSTORE_TIER")
"""`quick` in `make test`, `all` in `make test-all`, and otherwise None."""

PACKAGES = {
    "busybox": "Debian: busybox-static",
    "catatonit": "Debian: catatonit",
    "chromium": "Debian: chromium",
    "docker-registry": "Debian: docker-registry",
    "grpcurl": "conda-forge: grpcurl",
    "helm": "conda-forge: kubernetes-helm",
    "ip": "Debian: iproute2",
    "kubectl": "conda-forge: kubernetes-client=1.33",
    "libfaketime": "Debian: libfaketime",
    "nft": "Debian: nftables",
    "openssl": "Debian: openssl",
    "podman": "Debian: podman",
    "runc": "Debian: runc",
    "skopeo": "Debian: skopeo",
    "systemd-analyze": "Debian: systemd",
    "umoci": "Debian: umoci",
}
"""What `make test-all` looks for before it starts, besides a C compiler and etcd."""
_BROWSERS = ("chromium", "chromium-browser", "google-chrome")


def missing(reason: str) -> NoReturn:
    """End a test for which a program is not installed."""
    if TIER is None:
        pytest.skip(reason)
    refuse_in_quick_tier(reason)
    pytest.fail(f"{reason}; see tests/README.md#programs", pytrace=False)


def refuse_in_quick_tier(what: str) -> None:
    """Fail in `make test` even where the program is installed: elsewhere it would be missing."""
    if TIER == "quick":
        pytest.fail(f"`make test` uses no programs ({what}): mark this test `needs` or `etcd`")


def need(*names: str) -> None:
    """End the test unless these programs are on PATH. The name `root` asks for that user."""
    refuse_in_quick_tier(", ".join(names))
    if "root" in names and os.geteuid() != 0:
        pytest.skip("needs root")
    if absent := [name for name in names if name != "root" and shutil.which(name) is None]:
        missing(f"not installed: {', '.join(absent)}")


def not_installed() -> list[str]:
    """Name the programs of `make test-all` that are missing, each with its package."""
    return [f"{name} ({package})" for name, package in PACKAGES.items() if not _is_found(name)]


def _is_found(name: str) -> bool:
    if name == "kubectl":
        return shutil.which(os.environ.get("KVSTORE_KUBECTL") or name) is not None
    if name == "chromium":
        return chromium() is not None
    if name == "libfaketime":
        return libfaketime() is not None
    return shutil.which(name) is not None


def chromium() -> str | None:
    """Return the path of a browser for the tests of pages."""
    return next(filter(None, map(shutil.which, _BROWSERS)), None)


if __name__ == "__main__":
    from tools.compile_modules import missing_toolchain  # the tests also run without tools/

    lacking = not_installed()
    if toolchain := missing_toolchain():
        lacking.append(toolchain)
    if lacking:
        lines = "".join(f"\n  {line}" for line in lacking)
        sys.exit(f"`make test-all` lacks:{lines}\nInstall them, or run `make test`.")

"""The build backend (PEP 517): hatchling, with build tools only for a build that uses them."""

import os
from typing import Any

import hatchling.build

from tools.compile_modules import missing_toolchain
from tools.requirements import dependency_group


def why_not_compiled() -> str | None:
    """Return why a wheel will be pure Python, or None if it gets the compiled modules."""
    match os.environ.get("KVSTORE_COMPILE", ""):
        case "0":
            return "KVSTORE_COMPILE=0"
        case "" | "1":
            return missing_toolchain()
        case other:
            raise SystemExit(f"KVSTORE_COMPILE must be 0 or 1, not {other!r}")


def get_requires_for_build_wheel(config_settings: dict[str, Any] | None = None) -> list[str]:
    """Return mypyc and the packages whose types it reads, if the wheel will be compiled."""
    return [] if why_not_compiled() else dependency_group("compiler")


def get_requires_for_build_editable(config_settings: dict[str, Any] | None = None) -> list[str]:
    """Return nothing: an editable install is a `.pth` file."""
    return []


def __getattr__(name: str) -> Any:
    """Provide hatchling's other hooks."""
    return getattr(hatchling.build, name)

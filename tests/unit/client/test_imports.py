"""What importing the client's package loads, and that its lazy names resolve."""

import subprocess
import sys

from kvstore import client


def loaded_by(module: str) -> list[str]:
    command = [sys.executable, "-c", f"import sys, {module}; print(*sys.modules)"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()


def test_every_public_name_resolves() -> None:
    assert [name for name in client.__all__ if not hasattr(client, name)] == []
    assert not hasattr(client, "Clinet")


def test_contexts_load_no_protobuf() -> None:
    assert "google.protobuf" not in loaded_by("kvstore.client.contexts")

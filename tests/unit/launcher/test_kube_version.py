"""`kvstore local up --kube-version` is checked before the API server starts."""

from pathlib import Path

import click
import pytest

from kvstore.local.companion import Place
from kvstore_kube.launcher.companion import plan


def test_an_unknown_release_is_refused_under_the_flag_that_was_typed(tmp_path: Path) -> None:
    place = Place(directory=tmp_path, base_port=2379, profile={}, options={"kube-version": "1.99"})
    with pytest.raises(click.ClickException, match=r"--kube-version: .* use one of 1\.33 to"):
        plan(place)

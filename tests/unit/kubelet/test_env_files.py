"""Variables from a file in a volume: `fileKeyRef`."""

import os

import pytest

from kvstore_kube.kubelet.runtime.interface import CannotStart
from kvstore_kube.kubelet.sandbox.container_config import PodFacts, environment
from kvstore_kube.kubelet.sandbox.preparation import LoadedSources
from tests.support.features import needs_o_path


def env_of(volume, **more):
    reference = {"volumeName": "v", "path": "env", "key": "K", **more}
    container = {"env": [{"name": "A", "valueFrom": {"fileKeyRef": reference}}]}
    return environment(container, PodFacts({}, "", "", mounts={"v": str(volume)}), LoadedSources())


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("K='a=$b'", "a=$b"),
        ("#K='no'\n\n  K='yes' # why\nK='later'\nmalformed", "yes"),
        ("J='1\nK=2'\r\nK='a\r\nb'\r\n", "a\nb"),
    ],
)
@needs_o_path
def test_the_first_value_is_taken_literally(tmp_path, text, value):
    (tmp_path / "env").write_text(text)
    assert env_of(tmp_path) == {"A": value}


@pytest.mark.parametrize("text", ["", "J='1'", "K=''", "K= 'a'"])
@needs_o_path
def test_a_key_without_a_value_must_be_optional(tmp_path, text):
    (tmp_path / "env").write_text(text)
    assert env_of(tmp_path, optional=True) == {}
    with pytest.raises(CannotStart, match='key "K" not found'):
        env_of(tmp_path)


@pytest.mark.parametrize("line", ["K=a", 'K="a"', "K ='a'", "K='a", "K='a'b", "K", "='a'", "K="])
@needs_o_path
def test_a_malformed_line_is_named_by_its_number(tmp_path, line):
    (tmp_path / "env").write_text(f"# first\n{line}\n")
    with pytest.raises(CannotStart, match="line 2 is not"):
        env_of(tmp_path)


@pytest.mark.parametrize(
    ("create", "why"),
    [
        (lambda _: None, "no such file"),
        (lambda file: file.symlink_to(__file__), "no such file"),
        (os.mkfifo, "not a regular file"),
        (lambda file: file.write_bytes(bytes(2 << 20)), "more than"),
    ],
)
@needs_o_path
def test_only_a_small_regular_file_of_the_volume_is_read(tmp_path, create, why):
    create(tmp_path / "env")
    with pytest.raises(CannotStart, match=why):
        env_of(tmp_path)

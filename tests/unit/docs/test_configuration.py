"""docs/reference/configuration.md has every setting, as the flags are now."""

import re
from pathlib import Path

import yaml

from kvstore.server.config.file import read_config_file
from kvstore.server.config.flags import FLAGS
from tools import write_configuration_page as writer


def test_the_tables_are_those_of_the_flags() -> None:
    """If they are not: python -m tools.write_configuration_page."""
    text = writer.PAGE.read_text()
    assert text == writer.page(text)


def test_every_name_in_the_file_sets_the_flag_beside_it(tmp_path: Path) -> None:
    rows = re.findall(r"^\| `--([^`]+)`(?:<br>`([^`]+)`)?", writer.PAGE.read_text(), re.MULTILINE)
    assert len(rows) > 80
    assert sum("." in name for _, name in rows) > 20
    for flag, in_group in rows:
        name = in_group or flag
        value: object = FLAGS[flag].default or "http://a:1"
        for part in reversed(name.split(".")):
            value = {part: value}
        file = tmp_path / "etcd.yml"
        file.write_text(yaml.safe_dump(value))
        assert list(read_config_file(file).values) == [flag], name


def test_the_example_is_a_configuration_file(tmp_path: Path) -> None:
    (example,) = re.findall(r"```yaml\n(.*?)```", writer.PAGE.read_text(), re.DOTALL)
    file = tmp_path / "etcd.yml"
    file.write_text(example)
    assert read_config_file(file).values["trusted-ca-file"] == "/etc/kvstore/tls/ca.pem"

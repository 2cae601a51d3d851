"""YAML is parsed as Kubernetes parses it."""

import pytest

from kvstore_kube.kube_api.yaml_text import load_yaml


@pytest.mark.parametrize("text", ["=", "2001-01-01", "12:30", "<"])
def test_special_scalars_of_yaml_1_1_are_strings(text: str) -> None:
    """Prometheus-operator's AlertmanagerConfig has an unquoted `=` among its enum values."""
    assert load_yaml(f"enum: [{text}]") == {"enum": [text]}

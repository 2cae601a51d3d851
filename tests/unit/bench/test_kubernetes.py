"""The result table of the API server benchmark."""

from bench.kubernetes.api_server import table


def test_a_ratio_above_one_always_favors_kvstore() -> None:
    real = {"Pod creates/s": 100.0, "list, ms": 50.0}
    own = {"Pod creates/s": 200.0, "list, ms": 100.0, "startup, s": 0.9}
    _, created, listed, only_ours = table(real, own).splitlines()
    assert created.split()[-3:] == ["100.0", "200.0", "2.00x"]
    assert listed.split()[-3:] == ["50.0", "100.0", "0.50x"]
    assert only_ours.split()[-1] == "0.9"

"""A part of the differential run: generated requests for every kind, with recorded responses.

`tests/interop/scripts/kube_differential.sh` runs the whole. With `--write-excerpt` it regenerates
this part, from the cases of its last release on which both servers agree.
"""

from pathlib import Path

import pytest

from tests.conformance.kube_differential import comparison, excerpt, runs, steps, store_faults
from tests.conformance.kube_differential.steps import Outcome
from tests.support.clusters.process import KVSTORED
from tests.support.features import needs_loopback_range


@pytest.mark.slow
def test_generated_requests_get_the_verdicts_objects_and_causes_of_a_real_server(
    tmp_path: Path,
) -> None:
    with runs.our_server(steps.minor_of(excerpt.FILE), tmp_path) as client:
        runs.wait_for_bootstrap(client)
        results = list(runs.replay(client, steps.read(excerpt.FILE)))
    assert len({result.section for result in results}) > 60
    differing = [result for result in results if not result.agrees]
    assert not differing, "\n".join(
        comparison.groups(differing, (*comparison.VERDICT_OR_OBJECT, "causes"), 20)
    )


@pytest.mark.slow
@needs_loopback_range
def test_faults_of_the_store_have_the_real_servers_results_or_better(tmp_path: Path) -> None:
    assert store_faults.run(runs.our_program(tmp_path), KVSTORED, tmp_path) == store_faults.OURS


INVALID = {"code": 422, "reason": "Invalid", "causes": ["a FieldValueInvalid"], "message": "a"}
CREATED = {"code": 201, "object": {"ports": [{"name": "a"}, {"name": "b"}]}}


@pytest.mark.parametrize(
    ("upstream", "ours", "expected"),
    [
        (CREATED, CREATED, []),
        (CREATED, INVALID, [("refused", "a FieldValueInvalid")]),
        (INVALID, CREATED, [("accepted", "a FieldValueInvalid")]),
        (CREATED, CREATED | {"code": 200}, [("code", "200 for 201 ")]),
        (CREATED, CREATED | {"object": {"ports": [{"name": "b"}]}}, [("object", "ports[a]")]),
        (
            CREATED,
            CREATED | {"object": {"ports": [{"name": "b"}, {"name": "a"}]}},
            [("object", "ports (order)")],
        ),
        ({"code": 0}, INVALID, [("panic", "a FieldValueInvalid")]),
        ({"code": 0}, CREATED, [("accepted", "")]),
        (INVALID, INVALID | {"causes": []}, [("causes", "-a FieldValueInvalid")]),
        (INVALID, INVALID | {"message": "b"}, [("message", "a FieldValueInvalid")]),
        (CREATED, CREATED | {"warnings": ['299 - "a: b"']}, [("warnings", "a")]),
    ],
)
def test_each_difference_has_a_class_and_a_path(
    upstream: Outcome, ours: Outcome, expected: list[tuple[str, str]]
) -> None:
    assert [
        (change.category, change.path) for change in comparison.compare(upstream, ours)
    ] == expected

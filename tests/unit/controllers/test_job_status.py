"""The Job controller writes only statuses that the API server accepts."""

from typing import Any

from kvstore_kube.controllers.batch import job_plan, job_status
from kvstore_kube.kube_api import validation
from kvstore_kube.kube_api.objects import JsonObject
from tests.support.kube.examples import example, resource_of

STARTED = {"status.startTime": "2026-01-01T00:00:00Z"}
LATER = 1_800_000_000.0


def next_status(name: str, changes: dict[str, Any], *pods: JsonObject) -> JsonObject:
    job = example(name, changes)
    failing = job_plan.why_failing(job, pods, job_plan.counts(job), now=LATER)
    status = job_status.status(job, pods, failing, now=LATER)
    new, kind = job | {"status": status}, resource_of(name).gvk
    assert validation.update_errors(kind, new, job, subresource="status") == []
    return status


def test_a_job_that_has_met_its_success_criteria_completes_even_after_its_deadline() -> None:
    met = {"status.conditions": [{"type": "SuccessCriteriaMet", "status": "True"}]}
    assert "completionTime" in next_status("jobs", STARTED | met)


def test_a_job_that_fails_while_it_is_suspended_has_a_start_time() -> None:
    status = next_status("jobs-suspended", {"status.failed": 7})
    assert "Failed" in [condition["type"] for condition in status["conditions"]]


def test_indexes_beyond_reduced_completions_are_dropped() -> None:
    metadata = {
        "uid": "u",
        "annotations": {job_plan.INDEX: "1"},
        "finalizers": [job_plan.FINALIZER],
    }
    pod = {"metadata": metadata, "status": {"phase": "Succeeded"}}
    shrunk = STARTED | {"status.completedIndexes": "0,12", "status.failedIndexes": "5,11"}
    status = next_status("jobs-indexed", shrunk, pod)
    assert (status["completedIndexes"], status["failedIndexes"]) == ("0,1", "5")

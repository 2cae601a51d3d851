"""The generated selector of a job."""

from typing import Any

from kvstore_kube.apiserver.registry.strategies.workloads import select_own_pods


def test_a_job_selects_its_pods_by_its_uid() -> None:
    job: dict[str, Any] = {
        "metadata": {"name": "j", "uid": "u"},
        "spec": {"manualSelector": False, "template": {"spec": {}}},
    }
    select_own_pods(job)
    assert job["spec"]["template"]["metadata"]["labels"] == {
        "batch.kubernetes.io/controller-uid": "u",
        "batch.kubernetes.io/job-name": "j",
        "controller-uid": "u",
        "job-name": "j",
    }
    assert job["spec"]["selector"] == {"matchLabels": {"batch.kubernetes.io/controller-uid": "u"}}


def test_a_job_with_a_manual_selector_is_unchanged() -> None:
    selector = {"matchLabels": {"app": "a"}}
    job = {"metadata": {}, "spec": {"manualSelector": True, "selector": selector}}
    select_own_pods(job)
    assert job == {"metadata": {}, "spec": {"manualSelector": True, "selector": selector}}

"""Which containers of a pod start and stop next, and the resulting status."""

from dataclasses import replace
from typing import Any

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.pods.pod_lifecycle import (
    Health,
    Observation,
    Start,
    backoff_s,
    failures_after,
    grace_s,
    next_step,
)
from kvstore_kube.kubelet.pods.pod_status import Report, last_terminated, status
from kvstore_kube.kubelet.runtime.interface import ContainerId, Phase, Run

NOW = 1_700_000_000.0


def pod(*inits: JsonObject, policy: str = "Always", **spec: Any) -> JsonObject:
    return {
        "metadata": {"name": "p", "namespace": "default", "uid": "u"},
        "spec": {
            "restartPolicy": policy,
            "initContainers": list(inits),
            "containers": [{"name": "main", "image": "i"}],
            **spec,
        },
    }


def init(name: str, **more: Any) -> JsonObject:
    return {"name": name, "image": "i", **more}


def sidecar(name: str) -> JsonObject:
    return init(name, restartPolicy="Always")


def running(name: str, attempt: int = 0) -> Run:
    return Run(ContainerId("u", name, attempt), Phase.RUNNING, NOW - 5)


def ended(name: str, code: int = 0, *, attempt: int = 0, at: float = NOW, ran_s: float = 5) -> Run:
    """Return a run that has exited, like all before it."""
    return Run(
        ContainerId("u", name, attempt), Phase.EXITED, at - ran_s, at, code, failures=attempt
    )


def seen(subject: JsonObject, *runs: Run, **more: Any) -> Observation:
    return Observation(subject, {run.id.name: run for run in runs}, **more)


def starts(observation: Observation, now: float = NOW) -> list[Start]:
    return next_step(observation, now).start


def phase(observation: Observation) -> str:
    step = next_step(observation, NOW)
    return str(status(observation, step, Report("1.1.1.1", "2.2.2.2"), NOW)["phase"])


def test_init_containers_run_one_after_the_other_before_the_rest() -> None:
    subject = pod(init("a"), init("b"))
    assert starts(seen(subject)) == [Start("a", 0)]
    assert starts(seen(subject, running("a"))) == []
    assert starts(seen(subject, ended("a"))) == [Start("b", 0)]
    assert starts(seen(subject, ended("a"), ended("b"))) == [Start("main", 0)]


def test_a_sidecar_must_start_first_and_keeps_running() -> None:
    subject = pod(sidecar("s"))
    is_starting = {"s": Health(is_started=False)}
    assert starts(seen(subject, running("s"), health=is_starting)) == []
    assert starts(seen(subject, running("s"))) == [Start("main", 0)]
    after = seen(subject, ended("s", 1, at=NOW - 1), running("main"))
    assert starts(after) == [Start("s", 1, failures=1)]


@pytest.mark.parametrize(
    ("policy", "code", "again"),
    [
        ("Always", 0, True),
        ("Always", 1, True),
        ("OnFailure", 0, False),
        ("OnFailure", 1, True),
        ("Never", 1, False),
    ],
)
def test_the_restart_policy_decides_whether_a_container_runs_again(
    policy: str, code: int, again: bool
) -> None:
    observation = seen(pod(policy=policy), ended("main", code, at=NOW - 1))
    assert starts(observation) == ([Start("main", 1, failures=1)] if again else [])
    assert next_step(observation, NOW).is_over is not again


@pytest.mark.parametrize("policy", ["Always", "Never"])
def test_a_container_restarts_when_its_image_changes(policy: str) -> None:
    subject = pod(policy=policy)
    old = replace(running("main"), image="i")
    assert next_step(seen(subject, old), NOW).stop == []
    subject["spec"]["containers"][0]["image"] = "j"
    assert next_step(seen(subject, old), NOW).stop == ["main"]
    last = replace(ended("main", 143), image="i", failures=4)
    assert starts(seen(subject, last)) == [Start("main", 1)], "without a wait"
    assert next_step(seen(subject, replace(running("main", 1), image="j")), NOW).stop == []


def test_the_second_consecutive_crash_causes_crash_loop_backoff() -> None:
    observation = seen(pod(), ended("main", 1, attempt=1))
    step = next_step(observation, NOW)
    assert step.start == []
    assert step.resync_at == NOW + 10
    assert step.waiting["main"].reason == "CrashLoopBackOff"
    assert step.waiting["main"].message == (
        "back-off 10s restarting failed container=main pod=p_default(u)"
    )
    assert starts(observation, NOW + 10) == [Start("main", 2, failures=2)]


def test_an_ephemeral_container_runs_once() -> None:
    subject = pod(ephemeralContainers=[{"name": "look", "image": "i"}])
    assert starts(seen(subject)) == [Start("main", 0)]
    assert starts(seen(subject, running("main"))) == [Start("look", 0)]
    gone = seen(subject, running("main"), ended("look", 1))
    assert starts(gone) == []
    assert phase(gone) == "Running"
    result = status(gone, next_step(gone, NOW), Report("1.1.1.1", "2.2.2.2"), NOW)
    (shown,) = result["ephemeralContainerStatuses"]
    assert shown["state"]["terminated"]["exitCode"] == 1
    assert [shown["name"] for shown in result["containerStatuses"]] == ["main"]


def test_the_backoff_doubles_up_to_five_minutes_and_resets_after_a_long_run() -> None:
    assert [backoff_s(failures) for failures in range(1, 8)] == [0, 10, 20, 40, 80, 160, 300]
    assert failures_after(ended("main", 1, attempt=3, ran_s=599)) == 4
    assert failures_after(ended("main", 1, attempt=3, ran_s=600)) == 1
    assert backoff_s(5000) == 300


def test_a_failed_init_container_fails_a_pod_that_never_restarts() -> None:
    subject = pod(init("a"), policy="Never")
    observation = seen(subject, ended("a", 1))
    assert next_step(observation, NOW).is_over
    assert phase(observation) == "Failed"


def test_an_unhealthy_container_is_stopped_and_nothing_else() -> None:
    observation = seen(pod(), running("main"), health={"main": Health(is_failed=True)})
    step = next_step(observation, NOW)
    assert (step.stop, step.start, step.is_over) == (["main"], [], False)


def test_a_terminating_pod_stops_its_sidecars_last_in_reverse_order() -> None:
    subject = pod(sidecar("s1"), sidecar("s2"))
    everything = seen(subject, running("s1"), running("s2"), running("main"), is_ending=True)
    assert next_step(everything, NOW).stop == ["main"]
    rest = seen(subject, running("s1"), running("s2"), ended("main"), is_ending=True)
    assert next_step(rest, NOW).stop == ["s2"]
    last = seen(subject, running("s1"), ended("s2"), ended("main"), is_ending=True)
    assert next_step(last, NOW).stop == ["s1"]


def test_sidecars_stop_when_the_main_containers_finish() -> None:
    observation = seen(pod(sidecar("s"), policy="Never"), running("s"), ended("main"))
    step = next_step(observation, NOW)
    assert (step.stop, step.is_over) == (["s"], True)


@pytest.mark.parametrize(
    ("runs", "policy", "expected"),
    [
        ([], "Always", "Pending"),
        ([running("main")], "Always", "Running"),
        ([ended("main", 1, attempt=3)], "Always", "Running"),
        ([ended("main", 0)], "Never", "Succeeded"),
        ([ended("main", 3)], "Never", "Failed"),
        ([ended("main", 0)], "OnFailure", "Succeeded"),
    ],
)
def test_the_phase_sums_up_the_containers(runs: list[Run], policy: str, expected: str) -> None:
    observation = seen(pod(policy=policy), *runs)
    assert phase(observation) == expected


def test_a_crashing_container_reports_its_waiting_reason_and_last_state() -> None:
    observation = seen(pod(), ended("main", 7, attempt=2))
    step = next_step(observation, NOW)
    found = status(observation, step, Report("1.1.1.1", "2.2.2.2"), NOW)["containerStatuses"][0]
    assert found["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert found["lastState"]["terminated"]["exitCode"] == 7
    assert (found["restartCount"], found["ready"]) == (2, False)


def test_ready_follows_the_probe_and_keeps_its_transition_time() -> None:
    subject = pod()
    subject["status"] = {
        "conditions": [
            {"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}
        ]
    }
    for is_ready in (True, False):
        observation = seen(subject, running("main"), health={"main": Health(is_ready=is_ready)})
        step = next_step(observation, NOW)
        conditions = status(observation, step, Report("1.1.1.1", "2.2.2.2"), NOW)["conditions"]
        ready = next(found for found in conditions if found["type"] == "Ready")
        assert ready["status"] == str(is_ready)
        assert (ready["lastTransitionTime"] == "2020-01-01T00:00:00Z") is is_ready
        assert ("reason" in ready) is not is_ready


def test_the_status_omits_conditions_of_other_components() -> None:
    """The kubelet's copy of them may be stale by the time it writes."""
    subject = pod()
    subject["status"] = {"conditions": [{"type": "example.com/gate", "status": "False"}]}
    observation = seen(subject, running("main"))
    step = next_step(observation, NOW)
    conditions = status(observation, step, Report("1.1.1.1", "2.2.2.2"), NOW)["conditions"]
    assert "example.com/gate" not in [found["type"] for found in conditions]


def test_the_deletion_grace_period_overrides_the_spec_with_a_two_second_minimum() -> None:
    assert grace_s(pod()) == 30
    assert grace_s(pod(terminationGracePeriodSeconds=7)) == 7
    deleting = pod(terminationGracePeriodSeconds=7)
    deleting["metadata"]["deletionGracePeriodSeconds"] = 0
    assert grace_s(deleting) == 2


def test_a_failed_probe_has_its_own_grace_period_until_the_pod_is_deleted() -> None:
    subject, probe = pod(terminationGracePeriodSeconds=30), {"terminationGracePeriodSeconds": 5}
    assert grace_s(subject, probe) == 5
    assert grace_s(subject, {}) == 30
    subject["metadata"]["deletionGracePeriodSeconds"] = 20
    assert grace_s(subject, probe) == 20


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ({}, "BestEffort"),
        ({"requests": {"cpu": "1"}}, "Burstable"),
        ({"limits": {"cpu": "1", "memory": "1Gi"}}, "Guaranteed"),
        (
            {"requests": {"cpu": "500m"}, "limits": {"cpu": "1", "memory": "1Gi"}},
            "Burstable",
        ),
    ],
)
def test_quality_of_service_follows_requests_and_limits(
    resources: JsonObject, expected: str
) -> None:
    subject = pod()
    subject["spec"]["containers"][0]["resources"] = resources
    assert reported(seen(subject))["qosClass"] == expected


def reported(observation: Observation) -> JsonObject:
    return status(observation, next_step(observation, NOW), Report("1.1.1.1", "2.2.2.2"), NOW)


def test_restart_rules_and_the_policy_of_a_container_precede_that_of_its_pod() -> None:
    subject = pod()
    rule = {"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}
    subject["spec"]["containers"][0] |= {"restartPolicy": "Never", "restartPolicyRules": [rule]}
    assert starts(seen(subject, ended("main", 42))) == [Start("main", 1, failures=1)]
    assert phase(seen(subject, ended("main", 1))) == "Failed"


def test_a_container_that_ended_for_good_is_never_reported_as_alive() -> None:
    subject = pod(init("a"), policy="Never")
    subject["status"] = reported(seen(subject, ended("a"), running("main")))
    after_loss = reported(seen(subject, running("main")))
    assert after_loss["initContainerStatuses"] == subject["status"]["initContainerStatuses"]


def test_a_container_that_was_stopped_for_a_new_image_is_not_reported_as_terminated() -> None:
    stopped = seen(pod(policy="Never"), replace(ended("main", 143), image="older"))
    assert starts(stopped) == [Start("main", 1)]
    assert "waiting" in reported(stopped)["containerStatuses"][0]["state"]


def test_the_previous_log_is_that_of_the_last_state() -> None:
    crashing = pod()
    assert last_terminated(crashing, "main") is None
    crashing["status"] = reported(seen(crashing, ended("main", 1, attempt=5)))
    assert last_terminated(crashing, "main") == ContainerId("u", "main", 5)
    crashing["status"] = reported(seen(crashing, running("main")))
    assert last_terminated(crashing, "main") is None

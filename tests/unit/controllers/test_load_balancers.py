"""The addresses of LoadBalancer Services."""

from ipaddress import IPv4Network
from random import Random

import pytest

from kvstore_kube.controllers.network.load_balancers import LoadBalancerController
from kvstore_kube.informer.resources import SERVICES
from kvstore_kube.kube_api.objects import list_at, with_member
from tests.support.controllers.world import World

INGRESS = ("status", "loadBalancer", "ingress")


def world_with(cidr):
    network = cidr and IPv4Network(cidr)
    return World(lambda environment: [LoadBalancerController(environment, network)])


def service(name, **spec):
    metadata = {"name": name, "namespace": "default"}
    return {"metadata": metadata, "spec": {"type": "LoadBalancer", **spec}}


def addresses(world):
    return {
        found["metadata"]["name"]: ingress.get("ip")
        for found in world.api.objects(SERVICES)
        for ingress in list_at(found, *INGRESS)
    }


def test_an_address_is_kept_across_a_restart_and_passed_on_after_a_delete():
    with world_with("10.9.255.0/30") as world:
        for name in "abc":
            world.api.put(SERVICES, service(name))
        world.settle()
        assert addresses(world) == {"a": "10.9.255.1", "b": "10.9.255.2"}
        refusal = ("c", "SyncLoadBalancerFailed", "there is no free address in 10.9.255.0/30")
        assert refusal in world.recorder.events
        world.restart()
        world.settle()
        world.delete(SERVICES, "default/a")
        world.settle()
        assert addresses(world) == {"b": "10.9.255.2", "c": "10.9.255.1"}


def test_other_classes_other_types_and_a_status_of_someone_else_are_left_alone():
    with world_with("10.9.255.0/24") as world:
        world.api.put(SERVICES, service("class", loadBalancerClass="example.com/lb"))
        world.api.put(SERVICES, service("plain", type="NodePort"))
        for name, ingress in (("ip", {"ip": "192.0.2.1"}), ("name", {"hostname": "example.com"})):
            theirs = service(name, loadBalancerIP="10.9.255.7")
            world.api.put(SERVICES, with_member(theirs, INGRESS, [ingress]))
        world.settle()
        assert addresses(world) == {"ip": "192.0.2.1", "name": None}


def test_without_a_range_services_stay_pending():
    with world_with(None) as world:
        world.api.put(SERVICES, service("a"))
        world.settle()
        assert (addresses(world), world.recorder.events) == ({}, [])


def test_a_requested_address_is_given_if_it_is_free_and_in_the_range():
    with world_with("10.9.255.0/24") as world:
        for name, wanted in (("a", "10.9.255.7"), ("b", "10.9.255.7"), ("c", "192.0.2.1")):
            world.api.put(SERVICES, service(name, loadBalancerIP=wanted))
        world.settle()
        assert addresses(world) == {"a": "10.9.255.7"}
        refused = {name for name, reason, _ in world.recorder.events if "Failed" in reason}
        assert refused == {"b", "c"}
        first = world.api.objects(SERVICES)[0]
        world.api.put(SERVICES, with_member(first, ("spec", "loadBalancerIP"), "10.9.255.8"))
        world.settle()
        assert addresses(world) == {"a": "10.9.255.8", "b": "10.9.255.7"}


@pytest.mark.parametrize("seed", range(20))
def test_no_address_is_given_twice_despite_late_events_lost_responses_and_restarts(seed):
    rng = Random(seed)
    with world_with("10.9.255.0/29") as world:
        world.api.fault = lambda _verb, _resource: rng.choice(["", "", "refuse", "lose", "drop"])
        for step in range(150):
            present = [found["metadata"]["name"] for found in world.api.objects(SERVICES)]
            if (choice := rng.random()) < 0.15:
                world.api.put(SERVICES, service(f"s{step}"))
            elif choice < 0.25 and present:
                world.delete(SERVICES, f"default/{rng.choice(present)}")
            elif choice < 0.28:
                world.restart()
            elif choice < 0.6:
                world.deliver(0)
            else:
                world.elapse(1)
                world.work(0)
            assert len(set(addresses(world).values())) == len(addresses(world))
        world.settle()
        assert len(addresses(world)) == min(6, len(world.api.objects(SERVICES)))

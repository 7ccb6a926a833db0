"""The work for a service grows in proportion to its published ports, on the manager and on a node."""

import os
import resource
import socket
from dataclasses import replace

from manager.services.desired import create_service
from node_agent.network import port_claims
from node_agent.network.plan.published_ports import plan_ports
from pyswarm.objects import Endpoint, IngressPort, IngressTarget, Network
from pyswarm.specs import ContainerSpec, EndpointSpec, NetworkSpec, PortConfig, ServiceSpec, TaskSpec
from pyswarm.transport import wire
from tests.golden.stage import Stage
from tests.unit.node_agent.network.sample_tables import NODE

COUNT = 500


def test_ports_are_not_compared_pairwise(monkeypatch):
    def spec(name, first):
        numbers = range(first, first + COUNT)
        ports = tuple(PortConfig(target_port=n, published_port=n, protocol="udp") for n in numbers)
        task = TaskSpec(container=ContainerSpec(image="a:1"))
        return ServiceSpec(name=name, task=task, endpoint=EndpointSpec(ports=ports))

    specs = [spec("turn", 10_000), spec("media", 20_000)]
    stage = Stage("node n1")
    stage._put(Network(id="ingress", spec=NetworkSpec(name="ingress", ingress=True)))
    reads = 0
    number = PortConfig.__dict__["published_port"]

    def counted(port):
        nonlocal reads
        reads += 1
        return number.__get__(port)

    monkeypatch.setattr(PortConfig, "published_port", property(counted, number.__set__))
    for each in specs:
        stage._change(lambda tx, each=each: create_service(tx, each))
    assert [len(service.endpoint.ports) for service in stage.view.services()] == [COUNT, COUNT]
    stage.do("scale turn 2")
    stage.do("remove turn media")
    assert not list(stage.view.services())
    assert reads < 200 * COUNT


def _ports(count):
    return tuple(
        PortConfig(target_port=n, published_port=n, protocol="udp") for n in range(10_000, 10_000 + count)
    )


def test_a_long_list_of_ports_is_decoded_once_and_never_confused():
    one = EndpointSpec(ports=_ports(COUNT))
    other = EndpointSpec(ports=(*one.ports[:-1], replace(one.ports[-1], name="last")))
    read = [wire.from_bytes(EndpointSpec, wire.to_bytes(each)) for each in (one, other, one)]
    assert read == [one, other, one]
    assert read[0].ports is read[2].ports
    assert wire.to_bytes(read[1]) == wire.to_bytes(other)
    in_another_message = Endpoint(spec=read[0], ports=read[1].ports)
    assert wire.from_bytes(Endpoint, wire.to_bytes(in_another_message)) == in_another_message


def test_a_range_shares_one_chain():
    first, *more = _ports(COUNT)
    target = IngressTarget(address="10.0.0.5", node_addr=NODE.addr, node_id=NODE.id)
    plan = plan_ports(
        [IngressPort(service_id="s", port=first, more_ports=tuple(more), targets=(target,))], [], NODE
    )
    assert list(plan.fabric.chains.values()) == [("meta l4proto udp dnat to 10.0.0.5",)]
    assert len(plan.fabric.elements["frontends"]) == COUNT


def test_reserving_ports_leaves_descriptors_for_other_work(monkeypatch):
    monkeypatch.setattr(port_claims, "_bind", lambda port: socket.socket())  # so that no real port is needed
    claims, limits = port_claims.PortClaims(), resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = 2 * max(map(int, os.listdir("/proc/self/fd"))) + 100  # noqa: PTH208
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limits[1]))
    try:
        claims.hold(_ports(limit + 1))
        socket.socket().close()
        assert claims.complete
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        claims.release()

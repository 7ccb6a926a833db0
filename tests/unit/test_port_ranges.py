"""The manager's work for a service grows in proportion to its published ports."""

from __future__ import annotations

from manager.control.desired import create_service
from pyswarm.objects import Network
from pyswarm.specs import ContainerSpec, EndpointSpec, NetworkSpec, PortConfig, ServiceSpec, TaskSpec
from tests.golden.stage import Stage

COUNT = 500


def test_ports_are_not_compared_pairwise(monkeypatch):
    def spec(name, first):
        numbers = range(first, first + COUNT)
        ports = tuple(PortConfig(target_port=n, published_port=n, protocol="udp") for n in numbers)
        task = TaskSpec(container=ContainerSpec(image="a:1"))
        return ServiceSpec(name=name, task=task, endpoint=EndpointSpec(ports=ports))

    specs = [spec("turn", 10_000), spec("media", 20_000)]
    stage = Stage()
    stage.do("node n1")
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

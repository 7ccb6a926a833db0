"""Replays the startup requests of tools made for Swarm: a reverse proxy and a web interface."""

import ipaddress
from collections.abc import Iterator
from typing import Any

import docker
import pytest

from tests.e2e.cluster import SLEEPER, Cluster

pytestmark = pytest.mark.e2e


@pytest.fixture
def api(shared: Cluster) -> Iterator[Any]:
    """docker-py's methods for each request (Any: it has no types), with a service of two tasks on a network."""
    client = docker.APIClient(base_url=f"unix://{shared.config.docker_socket}", version="auto", timeout=120)
    shared.cli("network", "create", "--attachable", "front")
    labels = ("--label", "proxy.port=80", "--label", "com.docker.stack.namespace=shop")
    shared.cli(
        *("service", "create", "--name", "proxied", "--replicas", "2", "--network", "front", *labels),
        *("busybox", *SLEEPER),
    )
    standalone = client.create_container("busybox", name="beside", host_config=client.create_host_config())
    client.start(standalone)
    yield client
    client.remove_container("beside", force=True)
    client.close()
    shared.cli("service", "rm", "proxied")
    shared.wait_running("proxied", 0)
    shared.cli("network", "rm", "front")


def test_a_reverse_proxy_finds_the_tasks(api: Any) -> None:
    """Sends the requests of Traefik's Swarm provider, which routes by virtual IP or by task."""
    assert api.version()["ApiVersion"] >= "1.29"
    (service,) = api.services()
    assert service["Spec"]["Labels"]["proxy.port"] == "80"
    networks = {each["Id"]: each["Name"] for each in api.networks(filters={"scope": "swarm"})}
    places = {networks[each["NetworkID"]]: each["Addr"] for each in service["Endpoint"]["VirtualIPs"]}
    assert ipaddress.ip_interface(places["front"]).network.prefixlen < 32
    tasks = api.tasks(filters={"service": service["ID"], "desired-state": "running"})
    assert [task["Status"]["State"] for task in tasks] == ["running"] * 2
    for task in tasks:
        (place,) = [n for n in task["NetworksAttachments"] if networks[n["Network"]["ID"]] == "front"]
        assert ipaddress.ip_interface(place["Addresses"][0]) in ipaddress.ip_network(
            ipaddress.ip_interface(places["front"]).network
        )
        assert api.inspect_node(task["NodeID"])["Status"]["Addr"]


@pytest.mark.extended
def test_a_web_interface_lists_the_clusters_objects(api: Any) -> None:
    """Sends the requests of Portainer's dashboard and of its network view."""
    info = api.info()
    assert (info["Swarm"]["ControlAvailable"], info["ContainersRunning"]) == (True, 3)
    assert info["Images"] == len(api.images(all=True))
    assert info["DefaultRuntime"] in info["Runtimes"]
    assert len(api.nodes()) == info["Swarm"]["Nodes"]
    (service,) = api._result(api._get(api._url("/services"), params={"status": "true"}), True)
    assert service["ServiceStatus"]["RunningTasks"] == 2
    assert {task["ServiceID"] for task in api.tasks()} == {service["ID"]}, (
        "all listed tasks belong to the service"
    )
    containers = {each["Id"]: each for each in api.containers(all=True)}
    assert len(containers) == 3
    members = api.inspect_network("front")["Containers"]
    assert {containers[id]["Names"][0] for id in members} == {f"/{each['Name']}" for each in members.values()}
    assert len(members) == 2
    used = {tag: each["Containers"] for each in api.df()["Images"] for tag in each["RepoTags"]}
    assert used["busybox:latest"] == 3
    assert isinstance(api.volumes()["Volumes"], list)
    assert (api.secrets(), api.configs()) == ([], [])


@pytest.mark.extended
@pytest.mark.usefixtures("api")
def test_an_image_counts_all_its_containers(shared: Cluster) -> None:
    listed = shared.cli("image", "ls", "--format", "{{.Repository}} {{.Containers}}")
    assert "busybox 3" in listed.splitlines()

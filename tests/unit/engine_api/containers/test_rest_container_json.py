"""Converting containers to Docker's JSON, and Docker's create requests to specs."""

from dataclasses import replace
from typing import Any

import pytest

from engine_api.containers import host_config, view
from engine_api.containers.view import Container, containers
from node_agent.task.lifecycle import start_error
from pyswarm.docker import container_filters, container_state
from pyswarm.errors import Invalid
from pyswarm.objects import (
    AllocatedPool,
    ContainerStats,
    Meta,
    Network,
    NetworkAttachment,
    Service,
    Task,
    TaskState,
    TaskStatus,
    UsageCounters,
)
from pyswarm.specs import (
    ContainerSpec,
    EndpointSpec,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    PortConfig,
    RestartPolicy,
    ServiceSpec,
    TaskSpec,
)

NOW = 1_000_000.0
NET = Network(
    id="net1",
    spec=NetworkSpec(name="front"),
    pools=(AllocatedPool(subnet="10.0.1.0/24", gateway="10.0.1.1"),),
)
IMAGE: dict[str, Any] = {
    "Id": "sha256:abc",
    "Config": {
        "Entrypoint": ["/entry"],
        "Cmd": ["serve"],
        "Env": ["A=1", "B=2"],
        "ExposedPorts": {"80/tcp": {}},
    },
}
TASK = Task(
    id="t" * 25,
    meta=Meta(created_at=NOW - 600),
    service_id="s1",
    service_name="shop_web",
    service_labels={"com.docker.stack.namespace": "shop", "only": "the service's"},
    slot=2,
    node_id="n1",
    spec=TaskSpec(
        container=ContainerSpec(
            image="web:1@sha256:" + "0" * 64,
            env=("B=3", "A"),
            labels={"traefik.enable": "true"},
            mounts=(Mount(type="volume", source="data", target="/data"),),
        ),
        networks=(NetworkAttachmentSpec(target="net1", aliases=("web",)),),
    ),
    endpoint=EndpointSpec(ports=(PortConfig(target_port=443, published_port=8443),)),
    networks=(
        NetworkAttachment(network_id="net1", addresses=("10.0.1.5/24",), mac_address="02:00:00:00:00:05"),
    ),
    status=TaskStatus(
        state=TaskState.RUNNING,
        container_id="t" * 25,
        pid=77,
        started_at=NOW - 300,
        health="healthy",
        ports=(PortConfig(target_port=80, published_port=8080, publish_mode="host"),),
    ),
)


def _ended(code: int) -> Task:
    return replace(
        TASK, status=replace(TASK.status, state=TaskState.FAILED, exit_code=code, finished_at=NOW - 5)
    )


def _summary(container: Container) -> dict[str, Any]:
    return view.summary(
        container, container.described(NOW), {"net1": NET}, {TASK.spec.container.image: IMAGE}
    )


def test_a_task_is_named_and_labelled_as_in_swarm() -> None:
    shown = _summary(Container(task=TASK))
    assert shown["Names"] == [f"/shop_web.2.{TASK.id}"]
    assert shown["Labels"] == {
        "com.docker.stack.namespace": "shop",
        "traefik.enable": "true",
        "com.docker.swarm.node.id": "n1",
        "com.docker.swarm.service.id": "s1",
        "com.docker.swarm.service.name": "shop_web",
        "com.docker.swarm.task": "",
        "com.docker.swarm.task.id": TASK.id,
        "com.docker.swarm.task.name": TASK.name,
    }
    assert (shown["Image"], shown["ImageID"], shown["Command"]) == ("web:1", "sha256:abc", "/entry serve")
    assert shown["Ports"] == [
        {"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"},
        {"PrivatePort": 443, "Type": "tcp"},
    ]
    assert shown["NetworkSettings"]["Networks"]["front"]["IPAddress"] == "10.0.1.5"


@pytest.mark.parametrize(
    ("task", "state", "text"),
    [
        (TASK, "running", "Up 5 minutes (healthy)"),
        (_ended(3), "exited", "Exited (3) 5 seconds ago"),
        (None, "created", "Created"),
        (
            replace(TASK, restarts=2, status=TaskStatus(state=TaskState.READY, timestamp=NOW - 5)),
            "restarting",
            "Restarting (0) 5 seconds ago",
        ),
        (
            replace(TASK, status=replace(TASK.status, state=TaskState.STARTING, health="starting")),
            "running",
            "Up 5 minutes (health: starting)",
        ),
    ],
)
def test_states_match_dockers(task: Task | None, state: str, text: str) -> None:
    once = replace(TASK.spec, restart=RestartPolicy(condition="none"))
    service = Service(id="s1", spec=ServiceSpec(name="web", standalone="keep", task=once))
    shown = _summary(Container(task=task, service=service))
    assert (shown["State"], shown["Status"]) == (state, text)


def test_a_container_that_will_be_restarted_is_shown_as_restarting() -> None:
    service = Service(id="s1", spec=ServiceSpec(name="web", standalone="keep", task=TASK.spec))
    assert _summary(Container(task=_ended(3), service=service))["State"] == "restarting"
    stopped = replace(service, spec=replace(service.spec, stopped=True))
    assert _summary(Container(task=_ended(3), service=stopped))["State"] == "exited"


def test_a_standalone_container_is_listed_once_however_often_it_was_started() -> None:
    service = Service(id="s1", spec=ServiceSpec(name="web", standalone="keep", task=TASK.spec))
    previous = replace(_ended(1), id="a" * 25, meta=Meta(created_at=NOW - 900))
    assert [(each.id, each.name, each.running) for each in containers([service], [previous, TASK])] == [
        ("s1", "web", True)
    ]
    usual = replace(service, spec=replace(service.spec, standalone=""))
    assert [each.id for each in containers([usual], [previous, TASK])] == [TASK.id, previous.id]


def test_inspect_merges_the_request_over_the_images_config() -> None:
    shown = view.inspect(Container(task=TASK), {"net1": NET}, IMAGE)
    assert shown["Config"]["Env"] == ["B=3", "A"], "a name without a value unsets the image's variable"
    assert (shown["Path"], shown["Args"]) == ("/entry", ["serve"])
    assert shown["State"]["Running"] is True and shown["State"]["Health"]["Status"] == "healthy"
    assert shown["NetworkSettings"]["Ports"] == {
        "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}],
        "443/tcp": None,
    }
    assert shown["HostConfig"]["Binds"] == ["data:/data"]
    assert shown["HostConfig"]["NetworkMode"] == "front"


@pytest.mark.parametrize(
    ("output", "code"),
    [
        ('exec: "x": executable file not found in $PATH', 127),
        ("exec /x: permission denied", 126),
        ("no port left", 128),
    ],
)
def test_a_container_that_cannot_start_gets_dockers_exit_code(output: str, code: int) -> None:
    error = start_error(Invalid(output))
    assert view.exit_code(TaskStatus(state=TaskState.FAILED, err=error.text, reason=error)) == code


def test_stats_show_a_counter_only_if_the_node_reports_it() -> None:
    counters = UsageCounters(system_nanos=4, periods=3, throttled_periods=2, throttled_nanos=1, rx_packets=5)
    new, old = (
        view.stats(Container(task=TASK), ContainerStats(task_id="t", counters=reported), None, 1)
        for reported in (counters, None)
    )
    assert new["cpu_stats"]["throttling_data"] == {"periods": 3, "throttled_periods": 2, "throttled_time": 1}
    assert new["cpu_stats"]["cpu_usage"]["usage_in_kernelmode"] == 4
    assert new["networks"]["eth0"]["rx_packets"] == 5
    assert "throttling_data" not in old["cpu_stats"]
    assert "rx_packets" not in old["networks"]["eth0"]


def test_system_cpu_usage_fits_into_64_bits() -> None:
    use = ContainerStats(task_id="t", timestamp=1_800_000_000.0)
    shown = view.stats(Container(task=TASK), use, None, 11)
    assert 0 <= shown["cpu_stats"]["system_cpu_usage"] < 1 << 64


def test_clients_can_compute_a_cpu_percentage_from_two_samples() -> None:
    before = ContainerStats(task_id="t", timestamp=10.0, cpu_nanos=1_000_000_000)
    use = ContainerStats(task_id="t", timestamp=12.0, cpu_nanos=2_000_000_000)
    shown = view.stats(Container(task=TASK), use, before, 4)
    now, then = shown["cpu_stats"], shown["precpu_stats"]
    used = now["cpu_usage"]["total_usage"] - then["cpu_usage"]["total_usage"]
    passed = now["system_cpu_usage"] - then["system_cpu_usage"]
    assert used / passed * now["online_cpus"] == pytest.approx(0.5)  # pyright: ignore[reportUnknownMemberType]


# ------------------------------------------------------------------------------------------- filters


@pytest.mark.parametrize(
    ("pairs", "found"),
    [
        ([], 2),
        ([("name", "^/?shop_web")], 2),
        ([("name", "web.2$")], 0),
        ([("status", "exited")], 1),
        ([("status", "exited"), ("status", "running")], 2),
        ([("exited", "3")], 1),
        ([("exited", "4")], 0),
        ([("health", "healthy")], 1),
        ([("label", "traefik.enable=true"), ("label", "com.docker.swarm.service.name")], 2),
        ([("label", "traefik.enable=true"), ("label", "nope")], 0),
        ([("network", "front")], 2),
        ([("volume", "data")], 2),
        ([("ancestor", "web:1")], 2),
        ([("ancestor", "web")], 0),
        ([("publish", "8000-8100")], 1),
        ([("expose", "80/udp")], 0),
        ([("is-task", "true")], 2),
        ([("since", "a")], 1),
        ([("before", "t")], 1),
    ],
)
def test_filters(pairs: list[tuple[str, str]], found: int) -> None:
    entries = [Container(task=TASK), Container(task=replace(_ended(3), id="a" * 25))]
    networks = {"net1": NET}
    chosen = container_filters.chosen(entries, lambda each: view.filter_attributes(each, networks, {}), pairs)
    assert len(chosen) == found


# ------------------------------------------------------------------------------------------- docker run


def _spec(**host: Any) -> ServiceSpec:
    body = {"Image": "web", **host.pop("config", {}), "HostConfig": host}
    return host_config.service_spec("c", body, "n1", {})


def test_a_docker_run_request_becomes_a_spec() -> None:
    spec = _spec(
        config={
            "Cmd": ["sleep", "5"],
            "Entrypoint": [""],
            "Volumes": {"/cache": {}, "/etc/x": {}},
            "Tty": True,
            "StopTimeout": 3,
            "NetworkingConfig": {"EndpointsConfig": {"front": {"Aliases": ["db"]}, "back": None}},
        },
        NetworkMode="front",
        Binds=["/etc/x:/etc/x:ro", "data:/data"],
        Tmpfs={"/run": "size=64m,mode=1777"},
        PortBindings={
            "80/tcp": [{"HostIp": "", "HostPort": "8080"}],
            "53/udp": [{"HostIp": "127.0.0.1", "HostPort": ""}],
        },
        Memory=64 << 20,
        MemorySwap=128 << 20,
        MemorySwappiness=-1,
        RestartPolicy={"Name": "on-failure", "MaximumRetryCount": 4},
        SecurityOpt=["no-new-privileges"],
        ExtraHosts=["db:10.0.0.1"],
        CapAdd=["NET_ADMIN"],
        Privileged=False,
        AutoRemove=True,
    )
    task = spec.task
    assert (spec.stopped, spec.standalone, spec.name) == (True, "remove", "c")
    assert (task.container.command, task.container.args) == ((), ("sleep", "5"))
    assert [(m.type, m.source, m.target, m.read_only) for m in task.container.mounts] == [
        ("bind", "/etc/x", "/etc/x", True),
        ("volume", "data", "/data", False),
        ("tmpfs", "", "/run", False),
        ("volume", "", "/cache", False),
    ]
    assert (task.container.mounts[2].tmpfs_size, task.container.mounts[2].tmpfs_mode) == (64 << 20, 0o1777)
    assert [(p.target_port, p.published_port, p.protocol, p.host_ip) for p in spec.endpoint.ports] == [
        (80, 8080, "tcp", ""),
        (53, 0, "udp", "127.0.0.1"),
    ]
    assert (task.resources.limits.memory, task.resources.swap, task.resources.swappiness) == (
        64 << 20,
        64 << 20,
        None,
    )
    assert (task.restart.condition, task.restart.max_attempts) == ("on-failure", 4)
    assert [(each.target, each.aliases) for each in task.networks] == [("front", ("db",)), ("back", ())]
    assert task.container.no_new_privileges and task.container.hosts == ("10.0.0.1 db",)
    assert task.placement.constraints == ("node.id==n1",)


@pytest.mark.parametrize(
    ("mode", "kept", "networks"),
    [
        ("default", "", 0),
        ("bridge", "", 0),
        ("host", "host", 0),
        ("none", "none", 0),
        ("container:x", "container:x", 0),
        ("front", "", 1),
    ],
)
def test_network_modes(mode: str, kept: str, networks: int) -> None:
    task = _spec(NetworkMode=mode).task
    assert (task.container.network_mode, len(task.networks)) == (kept, networks)


def test_all_ports_of_the_image_are_published_when_asked_for() -> None:
    body = {"Image": "web", "ExposedPorts": {"90/tcp": {}}, "HostConfig": {"PublishAllPorts": True}}
    spec = host_config.service_spec("c", body, "n1", IMAGE["Config"])
    assert [(p.target_port, p.published_port) for p in spec.endpoint.ports] == [(90, 0), (80, 0)]


@pytest.mark.parametrize(
    ("host", "message"),
    [
        ({"Binds": ["data"]}, "HostConfig.Binds: .*'data': write SOURCE:/TARGET"),
        ({"Binds": ["/a:b"]}, "HostConfig.Binds: .*'/a:b'"),
        ({"Binds": ["/a:/b:rx"]}, "invalid mode: rx"),
        ({"Memory": "64m"}, "HostConfig.Memory must be a whole number, not a string"),
        ({"PortBindings": {"http": []}}, "invalid port"),
        ({"PortBindings": {"80/tcp": [{"HostPort": "80-90"}]}}, 'invalid port specification: "80-90"'),
        ({"RestartPolicy": {"Name": "often"}}, "'often': use no, always"),
        ({"Tmpfs": {"/run": "mode=9"}}, "invalid mode for a tmpfs"),
    ],
)
def test_mistakes_name_the_field(host: dict[str, Any], message: str) -> None:
    with pytest.raises(Invalid, match=message):
        _spec(**host)


def test_inspect_returns_the_requested_settings() -> None:
    asked: dict[str, Any] = {
        "Binds": ["/etc/x:/etc/x:ro", "data:/data"],
        "CapAdd": ["NET_ADMIN"],
        "Devices": [{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm"}],
        "ExtraHosts": ["db:10.0.0.1"],
        "Memory": 64 << 20,
        "MemorySwap": 128 << 20,
        "NanoCpus": 500_000_000,
        "PidsLimit": 20,
        "PortBindings": {"80/tcp": [{"HostIp": "", "HostPort": "8080"}]},
        "RestartPolicy": {"Name": "always", "MaximumRetryCount": 0},
        "Privileged": True,
        "BlkioWeightDevice": [{"Path": "/dev/sda", "Weight": 300}],
        "Sysctls": {"net.core.somaxconn": "512"},
        "Ulimits": [{"Name": "nofile", "Hard": 2048, "Soft": 1024}],
    }
    spec = _spec(**asked)
    rendered = host_config.host_config(spec.task, spec.endpoint.ports, "")
    assert {name: rendered[name] for name in asked} == asked


def test_a_container_that_an_earlier_release_runs_is_reached_through_its_task() -> None:
    service = Service(id="s1", spec=ServiceSpec(name="web", standalone="keep", task=TASK.spec))
    assert Container(task=TASK, service=service).reference() == {"task": TASK.id}
    assert "container" in Container(task=replace(TASK, layer="s1"), service=service).reference()
    assert "container" in Container(task=_ended(0), service=service).reference()


def test_a_container_lost_in_a_power_cut_does_not_look_successful() -> None:
    lost = replace(TASK, status=replace(_ended(0).status, exit_code=None))
    assert container_state.described(lost, NOW) == "Exited (255) 5 seconds ago"
    assert container_state.exit_code(TASK.status) == 0
    assert view.exit_code(lost.status) == 255


@pytest.mark.parametrize(("creates_source", "mode"), [(True, "ro"), (False, "")])
def test_a_read_only_bind_has_a_mode_only_if_the_short_syntax_can_express_it(creates_source, mode):
    bind = Mount(type="bind", source="/a", target="/b", read_only=True, bind_create_host_path=creates_source)
    shown = view.mount_point(bind)
    assert (shown["Mode"], shown["RW"]) == (mode, False)


def test_labels_are_sorted_as_in_docker():
    names = list(_summary(Container(task=TASK))["Labels"])
    assert names == sorted(names)

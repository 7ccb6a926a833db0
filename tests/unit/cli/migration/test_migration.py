"""Plans of `pyswarm migrate` for responses recorded from a real Docker Swarm. `make test-migrate` carries them out."""

import json
import stat
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from cli.migration import report
from deployer.loading import load
from deployer.migration import desired, docker_side, planner, swarm_file
from deployer.migration.inventory import SERVICE_ID_LABEL, Inventory, Target
from deployer.migration.journal import Journal, Phase, Record
from deployer.migration.plan import MIGRATED_LABEL, Stack, names
from deployer.projects.specs import FILES_LABEL
from pyswarm.docker.labels import ANONYMOUS
from pyswarm.errors import Conflict, Fatal
from pyswarm.objects import Config, Node, NodeDescription, Secret, Service
from pyswarm.objects.anonymous_volumes import OWNER_SERVICE_LABEL
from pyswarm.specs import (
    STACK_LABEL,
    ConfigSpec,
    ContainerSpec,
    IpamPool,
    Mount,
    SecretSpec,
    ServiceSpec,
    TaskSpec,
)
from tests.recorded_docker import recorded, serving
from tests.unit.answers import read_answer
from tests.unit.cli_manager import Program


@pytest.fixture
def docker(tmp_path: Path) -> Inventory:
    return recorded(tmp_path)


def planned(docker: Inventory, name: str, target: Target | None = None, **chosen: str) -> Stack:
    return next(
        s for group in planner.plan(docker, target or Target(), chosen) for s in group if s.name == name
    )


def deployed(stack: Stack) -> dict[str, ServiceSpec]:
    assert stack.blockers == ()
    return {each.name.partition("_")[2]: each for each in desired.specs_of(stack, "node").services}


def service(docker: Inventory, name: str) -> Any:
    return next(each for each in docker.services if each["Spec"]["Name"] == name)


def container_spec(docker: Inventory, name: str) -> Any:
    return service(docker, name)["Spec"]["TaskTemplate"]["ContainerSpec"]


def machine(docker: Inventory, name: str) -> Any:
    return next(each for each in docker.machines if each.engine.name == name)


def without_tasks(docker: Inventory, name: str) -> Inventory:
    id = service(docker, name)["ID"]
    service(docker, name)["Spec"]["Mode"].get("Replicated", {})["Replicas"] = 0
    machines = [
        replace(each, containers=[c for c in each.containers if c["Labels"].get(SERVICE_ID_LABEL) != id])
        for each in docker.machines
    ]
    return replace(
        docker, machines=machines, tasks=[each for each in docker.tasks if each["ServiceID"] != id]
    )


def service_spec_in(stack: Stack, name: str) -> Any:
    return next(each.spec for each in stack.services if each.name == name)


# ---------------------------------------------------------------------------------------------- Swarm


def test_the_generated_file_deploys_what_swarm_runs(docker: Inventory) -> None:
    stack = planned(docker, "shop")
    services = deployed(stack)
    web, db, api = services["web"].task.container, services["db"], services["api"]
    assert web.env == ("PRICE=$5 or 1e3",)
    assert [(each.source_name, each.target, each.mode) for each in web.secrets] == [
        ("password", "db/password", 0o400)
    ]
    assert [(each.source_name, each.target) for each in web.configs] == [("site", "/etc/site.conf")]
    assert services["web"].task.resources.limits.memory == 64 << 20
    assert (db.task.container.stop_signal, db.endpoint.mode) == ("SIGINT", "dnsrr")
    assert db.task.container.healthcheck and db.task.container.healthcheck.start_interval == 0.2
    assert db.task.placement.constraints == ("node.labels.disk==ssd",)
    assert (api.mode.replicas, api.update and api.update.order) == (2, "start-first")
    assert (services["agent"].mode.kind, services["agent"].task.container.network_mode) == ("global", "host")
    assert "restart_policy" not in stack.compose_file and "rollback_config" not in stack.compose_file


def test_a_port_that_swarm_chose_is_kept_in_both_directions(docker: Inventory) -> None:
    stack = planned(docker, "shop")
    assert {each.published_port for each in deployed(stack)["api"].endpoint.ports} == {8081, 30000}
    assert {
        each["PublishedPort"] for each in service_spec_in(stack, "shop_api")["EndpointSpec"]["Ports"]
    } == {
        8081,
        30000,
    }


@pytest.mark.parametrize(
    "text",
    [
        "${A:-b}",
        "$$",
        "yes",
        "null",
        "0o17",
        "1e3",
        "22:22",
        "1_000",
        ".5",
        ".inf",
        "~",
        "",
        "a\n b\n",
        "\x85é #",
        "<<",
    ],
)
def test_values_are_unchanged_by_the_generated_file(docker: Inventory, text: str) -> None:
    container_spec(docker, "shop_web").update(Env=[f"A={text}"], Args=[text], Labels={"a": text})
    web = deployed(planned(docker, "shop"))["web"].task.container
    assert (web.env, web.args, web.labels["a"]) == ((f"A={text}",), (text,), text)


def test_rare_settings_are_converted_and_unknown_ones_are_named(docker: Inventory) -> None:
    container_spec(docker, "shop_api").update(
        Hosts=["10.1.1.1 one two"],
        Hostname="api-{{.Task.Slot}}",
        Ulimits=[{"Name": "nofile", "Soft": 1, "Hard": 2}],
        StopGracePeriod=0,
        Privileges={"NoNewPrivileges": True},
        Mounts=[{"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 1000, "Mode": 0o700}}],
        FromTheFuture=True,
    )
    stack = planned(docker, "shop")
    api = deployed(stack)["api"].task.container
    assert (api.hosts, api.hostname) == (("10.1.1.1 one", "10.1.1.1 two"), "api-{{.Task.Slot}}")
    assert (api.ulimits[0].hard, api.stop_grace_period, api.no_new_privileges) == (2, 0, True)
    assert (api.mounts[0].tmpfs_size, api.mounts[0].tmpfs_mode) == (1000, 0o700)
    assert "service shop_api loses these settings: FromTheFuture" in stack.notes


def test_a_volume_is_taken_from_the_node_whose_task_uses_it(docker: Inventory) -> None:
    stack = planned(docker, "shop")
    assert [each.node for each in stack.volumes if each.name == "shop_data"] == ["w1"]
    assert "the unused data of volume shop_data on w2 stays in Docker" in stack.notes
    constraints = service_spec_in(stack, "shop_db")["TaskTemplate"]["Placement"]["Constraints"]
    assert f"node.id=={machine(docker, 'w1').engine.swarm_id}" in constraints
    assert "it is in use on w1" in planned(docker, "shop", shop_data="w2").blockers[0]


def test_a_swarm_of_one_node_gets_no_constraints(docker: Inventory) -> None:
    only = machine(docker, "w1")
    alone = replace(
        docker,
        machines=[only],
        nodes=[each for each in docker.nodes if each["ID"] == only.engine.swarm_id],
        services=[service(docker, "shop_db")],
    )
    stack = planned(alone, "shop")
    assert (stack.blockers, [each.name for each in stack.volumes]) == ((), ["shop_data"])
    assert service_spec_in(stack, "shop_db") == service(docker, "shop_db")["Spec"]


def test_the_user_chooses_between_unused_volumes_of_one_name(docker: Inventory) -> None:
    idle = without_tasks(docker, "shop_db")
    assert "--volume-node shop_data=NODE" in planned(idle, "shop").blockers[0]
    chosen = planned(idle, "shop", shop_data="w2")
    assert (chosen.blockers, [each.node for each in chosen.volumes if each.name == "shop_data"]) == (
        (),
        ["w2"],
    )
    assert "m1 has no such volume" in planned(idle, "shop", shop_data="m1").blockers[0]


def test_a_volume_in_use_on_several_nodes_stays_on_each(docker: Inventory) -> None:
    container_spec(docker, "shop_agent")["Mounts"] = [
        {"Type": "volume", "Source": "shop_logs", "Target": "/logs"}
    ]
    for each in map(machine, [docker] * 3, ("m1", "w1", "w2"), strict=True):
        each.volumes["shop_logs"] = {"Driver": "local"}
        agent = next(c for c in each.containers if c["Names"][0].startswith("/shop_agent"))
        agent["Mounts"].append({"Name": "shop_logs", "Destination": "/logs", "RW": True})
    stack = planned(docker, "shop")
    assert sorted(each.node for each in stack.volumes if each.name == "shop_logs") == ["m1", "w1", "w2"]
    assert [each.name for each in desired.specs_of(stack, "").volumes if each.per_node] == ["shop_logs"]


def test_every_anonymous_volume_is_held_and_a_single_replica_keeps_its_own(docker: Inventory) -> None:
    stack = planned(docker, "shop")
    anonymous = {
        (each.engine.name, mount["Name"])
        for each in docker.machines
        for container in each.containers
        for mount in container["Mounts"]
        if mount["Destination"] == "/cache" and SERVICE_ID_LABEL in container["Labels"]
    }
    assert len(anonymous) == 6
    assert {(held.node, name) for held in stack.held for name in held.volumes} == anonymous
    (own,) = (each for each in stack.volumes if each.name == "shop_web-cache")
    assert ("shop_web-cache", "/cache") in {
        (m.source, m.target) for m in deployed(stack)["web"].task.container.mounts
    }
    mounts = service_spec_in(stack, "shop_web")["TaskTemplate"]["ContainerSpec"]["Mounts"]
    assert {"Type": "volume", "Source": own.docker_name, "Target": "/cache"} in mounts


def test_a_volume_that_is_stored_elsewhere_keeps_its_options_and_is_not_copied(docker: Inventory) -> None:
    options = {"type": "nfs", "o": "addr=10.0.0.9", "device": ":/files"}
    machine(docker, "w2").volumes["shop_files"]["Options"] = options
    stack = planned(docker, "shop")
    assert "shop_files" not in {each.name for each in stack.volumes}
    assert [each.driver.options for each in desired.specs_of(stack, "").volumes if each.driver.options] == [
        options
    ]


@pytest.mark.parametrize(
    ("device", "pinned"), [("/srv/files", True), ("//nas/files", False), (":/files", False)]
)
def test_a_volume_on_a_path_of_its_node_keeps_the_service_there(
    docker: Inventory, device: str, pinned: bool
) -> None:
    machine(docker, "w1").volumes["shop_data"]["Options"] = {"type": "none", "o": "bind", "device": device}
    constraints = deployed(planned(docker, "shop"))["db"].task.placement.constraints
    assert ("node.hostname==w1" in constraints) == pinned


def test_the_options_of_a_volume_come_from_the_node_that_uses_it(docker: Inventory) -> None:
    machine(docker, "m1").volumes["shop_data"] = {"Driver": "local", "Options": {"device": ":/unused"}}
    assert [each.node for each in planned(docker, "shop").volumes if each.name == "shop_data"] == ["w1"]


def test_the_expected_downtime_includes_a_health_check_of_the_image(docker: Inventory) -> None:
    del container_spec(docker, "shop_db")["Healthcheck"]
    assert planned(docker, "shop").health_delay == 30


def test_a_bind_mount_and_a_node_id_keep_a_service_on_its_machine(docker: Inventory) -> None:
    container_spec(docker, "shop_db")["Mounts"].append({"Type": "bind", "Source": "/srv/a", "Target": "/a"})
    placement = service(docker, "shop_api")["Spec"]["TaskTemplate"]["Placement"]
    placement["Constraints"] = [f"node.id != {machine(docker, 'w2').engine.swarm_id}"]
    services = deployed(planned(docker, "shop"))
    assert "node.hostname==w1" in services["db"].task.placement.constraints
    assert services["api"].task.placement.constraints == ("node.hostname!=w2",)


def test_a_finished_job_is_in_the_file_and_is_not_run_again(docker: Inventory) -> None:
    service(docker, "shop_agent")["Spec"]["Mode"] = {"ReplicatedJob": {"TotalCompletions": 1}}
    assert planned(docker, "shop").blockers == ("job shop_agent is running: wait until it has finished",)
    stack = planned(without_tasks(docker, "shop_agent"), "shop")
    assert "agent" not in deployed(stack) and "  agent:" in stack.compose_file
    assert "shop_agent" not in {each.name for each in stack.services}


def test_a_service_that_ran_once_is_not_run_again(docker: Inventory) -> None:
    api = service(docker, "shop_api")
    api["Spec"]["TaskTemplate"]["RestartPolicy"] = {"Condition": "none"}
    for task in (each for each in docker.tasks if each["ServiceID"] == api["ID"]):
        task["Status"]["State"] = "complete"
    stack = planned(docker, "shop")
    assert "api" not in deployed(stack) and "shop_api" not in {each.name for each in stack.services}


def test_a_service_without_a_stack_moves_with_its_network_and_keeps_its_dns_name(docker: Inventory) -> None:
    service(docker, "shop_api")["Spec"].update(Name="lone", Labels={})
    assert [names(each) for each in planner.plan(docker, Target(), {})] == ["blog", "lone shop"]
    (attachment,) = deployed(planned(docker, "lone"))["lone"].task.networks
    assert attachment.target == "shop_default" and "lone" in attachment.aliases


def test_a_parked_service_runs_no_task_and_holds_no_port(docker: Inventory) -> None:
    api, agent = (docker_side.parked(service(docker, name)["Spec"]) for name in ("shop_api", "shop_agent"))
    assert (api["Mode"], api["EndpointSpec"]["Ports"]) == ({"Replicated": {"Replicas": 0}}, [])
    assert agent["TaskTemplate"]["Placement"]["Constraints"] == [docker_side.NOWHERE]


# ---------------------------------------------------------------------------------------------- blockers


def _plugin(docker: Inventory) -> None:
    machine(docker, "w1").volumes["shop_data"]["Driver"] = "rexray"


def _template(docker: Inventory) -> None:
    container_spec(docker, "shop_db")["Mounts"][0]["Source"] = "data-{{.Task.Slot}}"


def _writer(docker: Inventory) -> None:
    mounts = [{"Name": "shop_data", "RW": True}]
    machine(docker, "w1").containers.append(
        {"Id": "x", "Names": ["/dump"], "State": "running", "Labels": {}, "Mounts": mounts}
    )


def test_a_container_that_stays_behind_is_said_to_lose_its_proxy(docker: Inventory) -> None:
    attached = {"Networks": {"blog_default": {}}}
    docker.machines[0].containers.append(
        {
            "Id": "x",
            "Names": ["/site"],
            "State": "running",
            "Labels": {},
            "Mounts": [],
            "NetworkSettings": attached,
        }
    )
    (note,) = (note for note in planned(docker, "blog").notes if note.startswith("container site"))
    assert "no longer reach each other" in note and "that site goes down" in note


def _failing(docker: Inventory) -> None:
    service(docker, "shop_api")["Spec"]["Mode"]["Replicated"]["Replicas"] = 3


def _same_name(docker: Inventory) -> None:
    machine(docker, "w1").volumes["shop_web-cache"] = {"Driver": "local"}
    container_spec(docker, "shop_db")["Mounts"].append({"Source": "shop_web-cache", "Target": "/c"})


def _log_plugin(docker: Inventory) -> None:
    service(docker, "shop_db")["Spec"]["TaskTemplate"]["LogDriver"] = {"Name": "loki"}


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (_plugin, "volume shop_data needs the plugin rexray"),
        (_template, "is a template"),
        (_writer, "container dump on w1 is not being migrated, and writes to the volume shop_data"),
        (_log_plugin, "loki"),
        (_failing, "Swarm runs 2 of the 3 replicas of shop_api"),
        (_same_name, "would both become shop_web-cache"),
        (
            lambda docker: replace(docker, machines=docker.machines[:1]),
            "w1 runs tasks of this stack and is not a pyswarm node",
        ),
        (lambda docker: without_tasks(docker, "shop_web"), "pyswarm secret create password FILE"),
        (lambda docker: machine(docker, "w1").info.update(SecurityOptions=["name=userns"]), "maps user ids"),
    ],
)
def test_settings_that_cannot_be_migrated_block_the_stack(
    docker: Inventory, change: Callable[[Inventory], Inventory | None], words: str
) -> None:
    docker = change(docker) or docker
    assert words in "\n".join(planned(docker, "shop").blockers)
    assert planned(docker, "blog").blockers == ()


_USER = TaskSpec(container=ContainerSpec(mounts=(Mount(source="shop_data", target="/d"),)))


@pytest.mark.parametrize(
    ("target", "words"),
    [
        (
            Target(services=[Service(id="", spec=ServiceSpec(labels={STACK_LABEL: "shop"}))]),
            "already has a stack shop",
        ),
        (
            Target(services=[Service(id="", spec=ServiceSpec(name="x", task=_USER))]),
            "uses a volume named shop_data",
        ),
        (
            Target(configs=[Config(id="", spec=ConfigSpec(name="site", data=b"x"))]),
            "another config named site",
        ),
        (
            Target(secrets=[Secret(id="", spec=SecretSpec(name="password", labels={MIGRATED_LABEL: "old"}))]),
            "secret password was replaced in Swarm",
        ),
        (
            Target(nodes=[Node(id="", description=NodeDescription(hostname="m1"))]),
            "no active pyswarm node can run",
        ),
    ],
)
def test_existing_pyswarm_objects_are_never_replaced(docker: Inventory, target: Target, words: str) -> None:
    assert words in "\n".join(planned(docker, "shop", target).blockers)


def test_swarms_node_labels_count_for_placement(docker: Inventory) -> None:
    nodes = [
        Node(id=m.engine.node_id, description=NodeDescription(hostname=m.engine.name))
        for m in docker.machines
    ]
    assert planned(docker, "shop", Target(nodes=nodes)).blockers == ()


def test_a_secret_is_read_from_a_task_unless_the_user_has_created_it(docker: Inventory) -> None:
    (secret,) = planned(docker, "shop").secrets
    assert (secret.name, secret.node, secret.path) == ("password", "w2", "/run/secrets/db/password")
    target = Target(secrets=[Secret(id="", spec=SecretSpec(name="password"))])
    stack = planned(without_tasks(docker, "shop_web"), "shop", target)
    assert (stack.secrets, stack.blockers) == ((), ())


# ---------------------------------------------------------------------------------------------- Compose


def check_blog(stack: Stack) -> None:
    services = deployed(stack)
    assert "NAME=blog-api" in services["api"].task.container.env
    assert [each.published_port for name in ("api", "web") for each in services[name].endpoint.ports] == [
        32768,
        8090,
    ]
    assert {name: each.stopped for name, each in services.items()} == {
        "api": False,
        "setup": True,
        "web": False,
    }
    assert [each.service for each in services["web"].depends_on] == ["blog_api"]
    assert services["web"].task.restart.condition == "any"
    volumes = [m for each in services.values() for m in each.task.container.mounts if m.type == "volume"]
    assert {each.source.replace("{{.Task.Slot}}", "1") for each in volumes} == {
        each.name for each in stack.volumes
    }
    assert [ANONYMOUS in each.volume_labels for each in volumes].count(True) == 3
    inherited = desired.anonymous_volumes(stack, desired.specs_of(stack, "node"))
    assert {each.name for each in inherited} == {each.name for each in stack.volumes if each.anonymous}
    assert sorted(each.labels[OWNER_SERVICE_LABEL] for each in inherited) == [
        "blog_api",
        "blog_setup",
        "blog_web",
    ]


def test_a_project_uses_its_own_files(docker: Inventory) -> None:
    stack = planned(docker, "blog")
    assert stack.compose_file == ""
    check_blog(stack)
    order = [[each["Name"] for each in batch] for batch in docker_side.start_order(stack)]
    assert order == [["/blog-api-1"], ["/blog-web-1"]]


@pytest.mark.parametrize(
    ("name", "old", "new", "words"),
    [
        (".env", "blog-api", "other", "in the variable NAME"),
        ("compose.yml", "image: app", "image: app:2", "its image"),
        ("compose.yml", "data:/data, ./site", "data:/other, ./site", "the mount at /data"),
        ("compose.yml", "8090:80", "8091:80", "its ports"),
        ("compose.yml", '"8090:80"', '"127.0.0.1:8090:80"', "its ports"),
        (
            "compose.yml",
            "restart: always",
            "restart: always\n    labels: {rule: '${DOMAIN}'}",
            "the label rule",
        ),
        ("compose.yml", "restart: always", "restart: always\n    user: '${UID:-0}'", "its user"),
        ("compose.yml", "restart: always", "restart: always\n    entrypoint: sh", "its entrypoint"),
        ("compose.yml", "echo setup", "echo other", "its command"),
        ("compose.yml", "services:", "services: [", "cannot be loaded"),
        ("compose.yml", "", "", "does not exist"),
    ],
)
def test_a_project_whose_files_have_changed_is_migrated_as_it_runs(
    docker: Inventory, tmp_path: Path, name: str, old: str, new: str, words: str
) -> None:
    file = tmp_path / "blog" / name
    file.write_text(file.read_text().replace(old, new)) if old else file.unlink()
    stack = planned(docker, "blog")
    assert words in "\n".join(stack.notes) and "loses" not in "\n".join(stack.notes)
    check_blog(stack)


def inspected(docker: Inventory, name: str) -> Any:
    return next(each for each in docker.details.values() if each.get("Name") == f"/{name}")


def test_the_files_of_compose_v1_are_found_in_the_projects_directory(docker: Inventory) -> None:
    for name in ("api", "setup", "web"):
        inspected(docker, f"blog-{name}-1")["Config"]["Labels"][FILES_LABEL] = "compose.yml"
    assert planned(docker, "blog").compose_file == ""


def test_the_expected_downtime_adds_up_along_depends_on(docker: Inventory) -> None:
    for name in ("api", "web"):
        inspected(docker, f"blog-{name}-1")["Config"]["Healthcheck"] = {"Test": ["CMD", "true"]}
    assert planned(docker, "blog").health_delay == 60


@pytest.mark.parametrize("external", [False, True])
def test_a_macvlan_network_keeps_its_driver_and_its_containers_addresses(
    docker: Inventory, tmp_path: Path, external: bool
) -> None:
    (tmp_path / "blog/compose.yml").unlink()
    network = next(each for each in docker.networks if each["Name"] == "blog_default")
    pool = {"Subnet": "192.168.7.0/24", "IPRange": "192.168.7.64/28", "Gateway": "192.168.7.1"}
    network.update(Driver="macvlan", Options={"parent": "eth0"}, IPAM={"Config": [pool]})
    if external:
        network["Labels"] = {}
    for name, endpoint in {
        "api": {"IPAddress": "192.168.7.65"},
        "web": {"IPAMConfig": {"IPv4Address": "192.168.7.53"}},
    }.items():
        inspected(docker, f"blog-{name}-1")["NetworkSettings"]["Networks"]["blog_default"].update(endpoint)
    stack = planned(docker, "blog")
    specs = desired.specs_of(stack, "node")
    (spec,) = (*specs.networks, *desired.external_networks(stack, specs))
    assert (spec.driver.name, spec.driver.options) == ("macvlan", {"parent": "eth0"})
    assert spec.ipam == (
        IpamPool(subnet="192.168.7.0/24", ip_range="192.168.7.64/28", gateway="192.168.7.1"),
    )
    addresses = [deployed(stack)[name].task.networks[0].addresses for name in ("api", "web")]
    assert addresses == [("192.168.7.65",), ("192.168.7.53",)]


def test_a_generated_file_keeps_the_runtime_and_names_a_lost_address(
    docker: Inventory, tmp_path: Path
) -> None:
    (tmp_path / "blog/compose.yml").unlink()
    web = inspected(docker, "blog-web-1")
    web["HostConfig"]["Runtime"] = "runsc"
    web["NetworkSettings"]["Networks"]["blog_default"]["IPAMConfig"] = {"IPv4Address": "172.20.0.9"}
    inspected(docker, "blog-api-1")["NetworkSettings"]["Networks"]["blog_default"]["Links"] = ["blog-web-1:w"]
    stack = planned(docker, "blog")
    assert "service api loses these settings: its links in blog_default" in stack.notes
    assert (deployed(stack)["web"].task.runtime, deployed(stack)["api"].task.runtime) == ("runsc", "")
    assert "service web loses these settings: its static IP address in blog_default" in stack.notes


# ---------------------------------------------------------------------------------------------- the journal


def test_the_journal_keeps_a_record_privately_and_admits_one_run(docker: Inventory, tmp_path: Path) -> None:
    journal = Journal(tmp_path / "migration")
    group = (planned(docker, "blog"), planned(docker, "shop"))
    record = Record(group=group, engines=tuple(each.engine for each in docker.machines), phase=Phase.STARTING)
    with journal.locked():
        journal.write(record)
        with pytest.raises(Conflict, match="another `pyswarm migrate`"), journal.locked():
            pass
    assert journal.records() == [record]
    assert stat.S_IMODE((tmp_path / "migration/blog.json").stat().st_mode) == 0o600
    assert "--apply blog shop` continues" in report.state_line(record)
    (tmp_path / "migration/blog.json").write_text("{")
    with pytest.raises(Fatal, match=r"blog\.json is damaged"):
        journal.records()


# ---------------------------------------------------------------------------------------------- the command


class Manager:
    """A fake of the Swarm manager's Docker daemon, and the command, on a machine without a pyswarm cluster."""

    def __init__(self, docker: Inventory, directory: Path) -> None:
        local = docker.machines[0]
        self.directory, self.socket, self.methods = directory, "", set[str]()
        self.responses: dict[str, Any] = {
            "/version": {},
            "/info": local.info,
            "/containers/json?all=1": local.containers,
            "/volumes": {"Volumes": list(local.volumes.values())},
            "/system/df?type=volume": {"Volumes": [{"Name": "blog_data", "UsageData": {"Size": 2_500_000}}]},
            **{
                f"/{kind}/{id}/json": each
                for id, each in docker.details.items()
                for kind in ("containers", "images")
            },
            **{
                f"/{k}": getattr(docker, k)
                for k in ("networks", "nodes", "services", "tasks", "secrets", "configs")
            },
        }

    def respond(self, method: str, path: str, body: Any) -> Any:
        self.methods.add(method)
        return self.responses[path]

    def __call__(self, *arguments: str, code: int = 0) -> Result:
        places = [f"--{name}-dir={self.directory / name}" for name in ("state", "run")]
        flags = [f"--docker-socket={self.socket}", f"--output={self.directory / 'out'}"]
        result = CliRunner().invoke(
            Program("pyswarm"), [*places, "--context=default", "migrate", *flags, *arguments]
        )
        assert result.exit_code == code, result.output
        return result


@pytest.fixture
def migrate(docker: Inventory, tmp_path: Path) -> Iterator[Manager]:
    manager = Manager(docker, tmp_path)
    with serving(manager.respond) as manager.socket:
        yield manager


def test_the_plan_only_reads_and_needs_no_cluster(migrate: Manager, tmp_path: Path) -> None:
    output = migrate().stdout
    assert migrate.methods == {"GET"} and not (tmp_path / "state").exists()
    for words in (
        "blog_data on m1, 2.5MB",
        "unused secrets: unused",
        "Downtime    about 6 s",
        report.FREE_PORTS,
    ):
        assert words in output
    assert stat.S_IMODE((tmp_path / "out/shop/compose.yml").stat().st_mode) == 0o600


@pytest.mark.parametrize("value", ["marked", "{{marked}}", "$marked ${marked"])
def test_the_report_has_no_value(docker: Inventory, migrate: Manager, tmp_path: Path, value: str) -> None:
    variables, labels, check = [f"A={value}"], {"a": value}, {"Test": ["CMD-SHELL", value]}
    shared = {"Env": variables, "Hostname": value, "User": value, "Healthcheck": check}
    for each in docker.services:
        each["Spec"]["Labels"] |= labels
        each["Spec"]["TaskTemplate"]["ContainerSpec"] |= shared | {"Command": [value], "Args": [value]}
        each["Spec"]["TaskTemplate"]["LogDriver"] = {"Name": "splunk", "Options": {"splunk-token": value}}
    for each in filter(lambda details: "State" in details, docker.details.values()):
        each["Config"] |= shared | {"Entrypoint": [value], "Cmd": [value]}
        each["Config"]["Labels"] |= labels
    for each in docker.machines[0].volumes.values():
        each["Options"] = {"type": "cifs", "device": "//localhost/a", "o": f"password={value}"}
    (tmp_path / "blog/.env").write_text("NAME=marked-differently")
    output = migrate().output
    assert "the variable A" in output
    assert "marked" not in output.replace(str(tmp_path), "")
    for name in "shop", "blog":
        assert "marked" in (tmp_path / "out" / name / "compose.yml").read_text()


def test_a_missing_bind_source_blocks_only_its_project(migrate: Manager, tmp_path: Path) -> None:
    source = tmp_path / "blog/site.conf"
    assert "Blocked" not in migrate("blog").stdout
    source.unlink()
    output = migrate("blog").stdout
    assert f"Blocked     {source} no longer exists on m1, and container blog-web-1 still has it at" in output
    assert str(source) not in migrate("shop").stdout
    assert not source.exists()


def test_a_missing_bind_source_blocks_a_swarm_stack(migrate: Manager, tmp_path: Path) -> None:
    for container in migrate.responses["/containers/json?all=1"]:
        if container["Labels"].get(STACK_LABEL) == "shop":
            container["Mounts"].append(
                {"Type": "bind", "Source": f"{tmp_path}/gone", "Destination": "/a", "RW": True}
            )
    assert f"{tmp_path}/gone no longer exists on m1" in migrate("shop").stdout


def test_a_generated_file_never_creates_a_bind_source(docker: Inventory, tmp_path: Path) -> None:
    (tmp_path / "blog/compose.yml").unlink()
    mounts = deployed(planned(docker, "blog"))["web"].task.container.mounts
    assert {(m.read_only, m.bind_create_host_path) for m in mounts if m.type == "bind"} == {(True, False)}


def test_a_secret_that_a_generated_file_would_lack_blocks_the_project(
    docker: Inventory, tmp_path: Path
) -> None:
    docker = replace(docker, copied_secrets={inspected(docker, "blog-web-1")["Id"]: ["/run/secrets/key"]})
    assert planned(docker, "blog").blockers == ()
    (tmp_path / "blog/compose.yml").unlink()
    assert "only container blog-web-1 has the secret /run/secrets/key" in planned(docker, "blog").blockers[0]


def test_going_back_needs_the_bind_sources(docker: Inventory, tmp_path: Path) -> None:
    record = Record(
        group=(planned(docker, "blog"),), engines=(docker.machines[0].engine,), phase=Phase.MIGRATED
    )
    side = docker_side.DockerSide(None, record)
    assert side.missing_bind_sources() == []
    (tmp_path / "blog/site.conf").unlink()
    assert side.missing_bind_sources() == [f"{tmp_path}/blog/site.conf"]


def test_an_edited_file_is_not_overwritten(migrate: Manager, tmp_path: Path) -> None:
    migrate("shop")
    migrate("shop")
    (tmp_path / "out/shop/compose.yml").write_text("mine")
    migrate("shop")
    assert sorted(each.name for each in (tmp_path / "out/shop").iterdir()) == ["compose.yml", "compose.yml.1"]
    assert (tmp_path / "out/shop/compose.yml.1").read_text() == "mine"


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        (["shpo"], 6, "Docker runs no stack or project shpo (did you mean shop?)"),
        (["--volume-node=none=m1"], 6, "Docker has no volume none"),
        (["--volume-node=data"], 2, "use VOLUME=NODE"),
        (["--docker-socket=docker.sock"], 2, "not an absolute path"),
        (["--apply", "--back"], 2, "cannot be used together"),
        (["--discard-changes"], 2, "needs --back"),
    ],
)
def test_bad_arguments_are_named(migrate: Manager, arguments: list[str], code: int, words: str) -> None:
    assert words in migrate(*arguments, code=code).stderr


def test_the_plan_is_answered_in_json(migrate: Manager) -> None:
    answer = read_answer("migrate", migrate("--format=json"))
    assert "shop" in [stack["name"] for stack in answer["planned"]] and answer["migrated"] == []


def test_a_socket_that_is_not_dockers_is_refused(migrate: Manager, tmp_path: Path) -> None:
    assert "Docker does not answer at" in migrate(f"--docker-socket={tmp_path}/none", code=7).stderr
    migrate.responses["/version"] = {"Platform": {"Name": "pyswarm"}}
    assert "is pyswarm's own socket" in migrate(code=1).stderr


def test_a_job_keeps_its_completions_and_its_concurrency(tmp_path):
    job = {
        "TaskTemplate": {"ContainerSpec": {"Image": "app"}},
        "Mode": {"ReplicatedJob": {"TotalCompletions": 100, "MaxConcurrent": 2}},
    }
    (tmp_path / "compose.yml").write_text(json.dumps({"services": {"job": swarm_file.service(job)}}))
    mode = load(tmp_path).specs.services[0].mode
    assert (mode.total_completions, mode.max_concurrent) == (100, 2)

"""The Engine API's Swarm routes: reads, writes and errors."""

import base64
import json
import time
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from engine_api.http.frames import framed
from engine_api.routes import logs
from pyswarm.api import LogMessage
from pyswarm.logs.ordering import lines_of
from pyswarm.objects import (
    AllocatedPool,
    Cluster,
    Network,
    NetworkAttachment,
    Node,
    RootCA,
    Secret,
    Service,
    Task,
    TaskState,
    TaskStatus,
)
from pyswarm.specs import ContainerSpec, NetworkSpec, NodeSpec, ServiceMode, ServiceSpec, TaskSpec
from pyswarm.transport import pki
from tests.unit.cli_manager import NODE
from tests.unit.docker_engine import world
from tests.unit.rest_client import Rest, rest_over

WEB: dict[str, Any] = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}


async def test_a_service_from_creation_to_removal(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        made = await rest("POST", "/v1.50/services/create", WEB, 201)
        shown = await rest("GET", f"/services/{made['ID']}")
        assert shown["Spec"]["Mode"] == {"Replicated": {"Replicas": 1}}
        spec = {**shown["Spec"], "Mode": {"Replicated": {"Replicas": 3}}}
        place = f"/services/web/update?version={shown['Version']['Index']}"
        await rest("POST", place, spec, 200)
        late = await rest("POST", place, spec, 409)
        assert late["message"].startswith("update out of sequence")
        now = await rest("GET", "/services/web")
        assert now["Spec"]["Mode"] == {"Replicated": {"Replicas": 3}}
        await rest("POST", f"/services/web/update?version={now['Version']['Index']}", now["Spec"], 200)
        index, now = now["Version"]["Index"], await rest("GET", "/services/web")
        assert now["Version"]["Index"] > index, "an update without changes also gets a new version"
        back = f"/services/web/update?rollback=previous&version={now['Version']['Index']}"
        await rest("POST", back, now["Spec"], 200)
        assert (await rest("GET", "/services/web"))["Spec"]["Mode"] == {"Replicated": {"Replicas": 1}}
        await rest("DELETE", "/services/web", status=200)


async def test_a_service_without_a_name_gets_one(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        made = await rest("POST", "/services/create", {**WEB, "Name": ""}, 201)
        assert (await rest("GET", f"/services/{made['ID']}"))["Spec"]["Name"]


@pytest.mark.parametrize(
    ("path", "body", "named"),
    [
        ("/services/create", {**WEB, "Labels": []}, "Labels must be an object"),
        (
            "/services/create",
            {"TaskTemplate": {"ContainerSpec": {"Image": 3}}},
            "TaskTemplate.ContainerSpec.Image",
        ),
        ("/services/create", {**WEB, "Mode": {"Replicated": {"Replicas": -1}}}, "replicas"),
        ("/services/web/update", WEB, "invalid version ''"),
        ("/services/web/update?version=x", WEB, "invalid version 'x'"),
        ("/secrets/create", {"Name": "s", "Data": "?"}, "Data must be base64"),
        ("/networks/create", {"Name": "n", "IPAM": {"Config": [{"Subnet": 1}]}}, r"IPAM.Config\[0\].Subnet"),
    ],
)
async def test_a_wrong_body_is_refused_by_the_name_of_its_field(
    rest: Rest, path: str, body: object, named: str
) -> None:
    found = await rest("POST", path, body, 400)
    with pytest.raises(AssertionError, match=named):
        raise AssertionError(found["message"])


async def test_a_body_that_is_not_json_is_refused(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        for data, kind in (
            (b"{", "application/json"),
            (b"{}", "text/plain"),
            (b"[" * 9999, "application/json"),
        ):
            async with rest.http.post(
                "/services/create", data=data, headers={"Content-Type": kind}
            ) as response:
                assert response.status == 400


async def test_config_data_is_returned_and_secret_data_is_not(tmp_path: Path) -> None:
    data = base64.b64encode(b"hunter2").decode()
    async with rest_over(tmp_path) as rest:
        for noun in ("secrets", "configs"):
            made = await rest("POST", f"/{noun}/create", {"Name": "password", "Data": data}, 201)
            shown = await rest("GET", f"/{noun}/password")
            assert shown["ID"] == made["ID"] and shown["Spec"].get("Data") == (
                data if noun == "configs" else None
            )
            assert [each["ID"] for each in await rest("GET", f"/{noun}", name=["pass"])] == [made["ID"]]
            await rest("DELETE", f"/{noun}/password", status=204)
            assert await rest("GET", f"/{noun}") == []


async def test_predefined_networks_are_listed(rest: Rest) -> None:
    assert [each["Name"] for each in await rest("GET", "/networks")] == ["front", "host", "none"]
    assert [each["Name"] for each in await rest("GET", "/networks", driver=["overlay"])] == ["front"]
    assert [each["Name"] for each in await rest("GET", "/networks", name=["o"], type=["builtin"])] == [
        "host",
        "none",
    ]
    assert (await rest("GET", "/networks/host?scope=swarm"))["Scope"] == "swarm"
    assert "pre-defined" in (await rest("DELETE", "/networks/host", status=403))["message"]


async def test_the_default_network_is_a_bridge_to_dockers_clients(tmp_path: Path) -> None:
    default = Network(id="b" * 25, vni=4097, spec=NetworkSpec(name="bridge", attachable=True))
    async with rest_over(tmp_path, *world(0.0), default) as rest:
        shown = await rest("GET", "/networks/bridge")
        assert (shown["Driver"], shown["Scope"], shown["Attachable"]) == ("bridge", "local", False)
        assert shown["Options"] == {"com.docker.network.bridge.default_bridge": "true"}
        assert (await rest("GET", "/networks/bridge?scope=swarm"))["Scope"] == "swarm"
        await rest("GET", "/networks/bridge?scope=global", status=404)
        assert [each["Name"] for each in await rest("GET", "/networks", driver=["bridge"])] == ["bridge"]
        assert [each["Name"] for each in await rest("GET", "/networks", driver=["overlay"])] == ["front"]


async def test_the_up_to_date_filter_selects_tasks_of_the_current_spec(rest: Rest) -> None:
    everything = await rest("GET", "/tasks", service=["web"])
    assert everything[0]["NetworksAttachments"][0]["Network"]["Spec"]["Name"] == "front"
    filters = json.dumps({"service": ["web"], "_up-to-date": ["true"]})
    current = await rest("GET", f"/tasks?filters={quote(filters)}")
    assert {each["ID"] for each in current} <= {each["ID"] for each in everything}


async def test_a_manager_says_that_it_is_in_a_swarm(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        assert "already part of a swarm" in (await rest("POST", "/swarm/init", {}, 503))["message"]
        assert "pyswarm leave" in (await rest("POST", "/swarm/leave", status=501))["message"]


async def test_the_settings_of_the_swarm(tmp_path: Path) -> None:
    async with rest_over(tmp_path, Cluster(id="c" * 25)) as rest:
        found = await rest("GET", "/swarm")
        assert found["JoinTokens"] == {"Worker": "SWMTKN-1-a-worker", "Manager": "SWMTKN-1-a-manager"}
        place, spec = f"/swarm/update?version={found['Version']['Index']}", found["Spec"]
        for part, wrong in (
            ("Raft", {"ElectionTick": 3}),
            ("Raft", {"SnapshotInterval": "x"}),
            ("CAConfig", {"ExternalCAs": [1]}),
        ):
            assert part in (await rest("POST", place, {**spec, part: wrong}, 400))["message"]
        assert (
            "raft.snapshot_interval"
            in (await rest("POST", place, {**spec, "Raft": {"SnapshotInterval": -1}}, 400))["message"]
        )
        changes = {
            "Orchestration": {"TaskHistoryRetentionLimit": 2},
            "Raft": {
                **spec["Raft"],
                "SnapshotInterval": 5000,
                "KeepOldSnapshots": 2,
                "LogEntriesForSlowFollowers": 1200,
            },
        }
        await rest("POST", place, {**spec, **changes}, 200)
        now = await rest("GET", "/swarm")
        assert now["Spec"] == {**spec, **changes}
        await rest("POST", place, spec, 409)


def test_a_log_line_has_the_prefix_that_dockers_client_parses() -> None:
    message = LogMessage(task_id="t", service_id="s", node_id="n", nanos=1_000_000_000, data=b"hello\n")
    ids = b"com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,com.docker.swarm.task.id=t"
    assert (
        logs.encode(lines_of(message), timestamps=True, details=logs.context, tty=True)
        == b"1970-01-01T00:00:01.000000000Z " + ids + b" hello\n"
    )
    assert logs.encode(lines_of(message), timestamps=False, details=None, tty=True) == b"hello\n"
    assert framed("stderr", b"hello\n") == b"\x02\0\0\0\0\0\0\x06hello\n"


async def test_a_docker_swarm_test_node_can_leave_and_init_again(tmp_path: Path) -> None:
    async with rest_over(tmp_path, *world(0.0)) as rest:
        refused = await rest("POST", "/swarm/leave?force=1", status=501)
        assert "pyswarm leave" in refused["message"]
        assert "already part of a swarm" in (await rest("POST", "/swarm/init", {}, 503))["message"]
    there = [each for each in world(0.0) if isinstance(each, (Node, Secret))]
    idle = Service(id="i" * 25, spec=ServiceSpec(name="idle", mode=ServiceMode(replicas=0)))
    alone = (Cluster(id="c" * 25), replace(there[0], id=NODE), there[-1], idle)
    async with rest_over(tmp_path, *alone, live=True, docker_swarm=True) as rest:
        assert "--force" in (await rest("POST", "/swarm/leave", status=503))["message"]
        await rest("POST", "/swarm/leave?force=1", status=200)
        assert "not a swarm manager" in (await rest("GET", "/services", status=503))["message"]
        assert "not part of a swarm" in (await rest("POST", "/swarm/leave?force=1", status=503))["message"]
        rest.manager.played.answers["image.ls"] = []
        response = (await rest("GET", "/info"))["Swarm"]
        assert (response["LocalNodeState"], response["NodeID"], response["ControlAvailable"]) == (
            "inactive",
            "",
            False,
        )
        asked = {
            "DefaultAddrPool": ["10.77.0.0/16"],
            "SubnetSize": 26,
            "DataPathPort": 4790,
            "Spec": {"Raft": {"SnapshotInterval": 5}, "Orchestration": {"TaskHistoryRetentionLimit": 3}},
        }
        assert isinstance(await rest("POST", "/swarm/init", asked, 200), str)
        shown = await rest("GET", "/swarm")
        assert (shown["DefaultAddrPool"], shown["SubnetSize"]) == (["10.77.0.0/16"], 26)
        assert (shown["DataPathPort"], shown["Spec"]["Raft"]["SnapshotInterval"]) == (4790, 5)
        assert shown["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"] == 3
        assert await rest("GET", "/services") == await rest("GET", "/secrets") == []


async def test_a_login_is_checked_by_its_token(tmp_path: Path) -> None:
    async with rest_over(tmp_path) as rest:
        rest.manager.played.answers["image.login"] = {}
        response = await rest("POST", "/auth", {"serveraddress": "registry.test", "identitytoken": "kept"})
        assert rest.manager.played.asked[-1][1]["identity_token"] == response["IdentityToken"] == "kept"


@pytest.mark.parametrize(("source", "user"), [("", "second"), ("spec", "second"), ("previous-spec", "first")])
async def test_an_update_without_a_login_takes_it_from_the_named_spec(
    tmp_path: Path, source: str, user: str
) -> None:
    def spec(login: str) -> ServiceSpec:
        return ServiceSpec(
            name="web", task=TaskSpec(container=ContainerSpec(image="nginx"), registry_auth=login)
        )

    web = Service(id="w" * 25, spec=spec("second"), previous_spec=spec("first"))
    async with rest_over(tmp_path, web) as rest:
        version = (await rest("GET", "/services/web"))["Version"]["Index"]
        await rest("POST", f"/services/web/update?version={version}&registryAuthFrom={source}", WEB)
        assert rest.manager.objects(lambda view: view.get(Service, web.id)).spec.task.registry_auth == user


async def test_a_new_swarm_keeps_nothing_of_the_previous_one_unless_it_is_forced(tmp_path: Path) -> None:
    node = Node(id="n" * 25, spec=NodeSpec(role="manager", labels={"a": "b"}, availability="drain"))
    async with rest_over(tmp_path, Cluster(id="c" * 25), node, live=True, docker_swarm=True) as rest:
        await rest("POST", "/swarm/init", {"ForceNewCluster": True}, 200)
        assert (await rest("GET", "/nodes"))[0]["Spec"]["Labels"] == {"a": "b"}
        await rest("POST", "/swarm/leave?force=1", status=200)
        await rest("POST", "/networks/create", {"Name": "wide", "Driver": "overlay"}, 403)
        await rest("POST", "/swarm/init", {"Availability": "pause", "AutoLockManagers": True}, 200)
        assert (await rest("GET", "/nodes"))[0]["Spec"] == {
            "Labels": {},
            "Role": "manager",
            "Availability": "pause",
        }
        assert (await rest("GET", "/swarm"))["Spec"]["EncryptionConfig"]["AutoLockManagers"]


async def test_a_chunked_list_is_complete(rest: Rest, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = await rest("GET", "/tasks")
    monkeypatch.setattr("manager.query.PAGE_SIZE", 3)
    assert len(whole) == 8 and await rest("GET", "/tasks") == whole
    async with rest.http.get("/tasks") as response:
        assert response.headers["Transfer-Encoding"] == "chunked", "the list is streamed, not buffered"


async def test_the_certificate_issuer_is_reported_as_in_docker(tmp_path: Path) -> None:
    root = pki.create_root(time.time()).cert
    objects = (Cluster(id="c" * 25, root_ca=RootCA(cert=root.decode())), Node(id="n" * 25))
    async with rest_over(tmp_path, *objects) as rest:
        response = (await rest("GET", "/swarm"))["TLSInfo"]
        assert response["TrustRoot"] == root.decode()
        subject = base64.b64decode(response["CertIssuerSubject"])
        assert subject == pki.load_certificates(root)[0].subject.public_bytes()
        assert base64.b64decode(response["CertIssuerPublicKey"])


async def test_task_counts_come_from_the_manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("manager.query.PAGE_SIZE", 2)
    async with rest_over(tmp_path, *world(0.0)) as rest:
        monkeypatch.delattr("pyswarm.client.Client.tasks")
        counted = await rest("GET", "/services?status=true")
        assert len(counted) > 2 and any(each["ServiceStatus"]["RunningTasks"] for each in counted)


FOUR = AllocatedPool(subnet="10.0.9.0/24", gateway="10.0.9.1")
SIX = AllocatedPool(subnet="fd00:9::/64", gateway="fd00:9::1")


@pytest.mark.parametrize(
    ("pools", "addresses", "gateways"),
    [
        ((FOUR,), ("10.0.9.5/24", ""), ("10.0.9.1", "")),
        ((FOUR, SIX), ("10.0.9.5/24", "fd00:9::5/64"), ("10.0.9.1", "fd00:9::1")),
        ((SIX,), ("", "fd00:9::5/64"), ("", "fd00:9::1")),
    ],
)
async def test_addresses_and_gateways_are_shown_by_their_family(tmp_path, pools, addresses, gateways):
    network = Network(id="w" * 25, spec=NetworkSpec(name="front"), pools=pools)
    service = Service(id="s" * 25, spec=ServiceSpec(name="web"))
    task = Task(
        id="t" * 25,
        service_id=service.id,
        service_name="web",
        slot=1,
        node_id=NODE,
        status=TaskStatus(state=TaskState.RUNNING, container_id="t" * 25),
        desired_state=TaskState.RUNNING,
        networks=(NetworkAttachment(network_id=network.id, addresses=tuple(filter(None, addresses))),),
    )
    async with rest_over(tmp_path, network, service, task) as rest:
        member = (await rest("GET", "/networks/front"))["Containers"][task.id]
        assert (member["IPv4Address"], member["IPv6Address"]) == addresses
        place = (await rest("GET", "/containers/json"))[0]["NetworkSettings"]["Networks"]["front"]
        assert (place["Gateway"], place["IPv6Gateway"]) == gateways


async def test_a_suggestion_follows_dockers_text_for_a_missing_object(tmp_path):
    async with rest_over(tmp_path, Network(id="w" * 25, spec=NetworkSpec(name="front"))) as rest:
        missing = await rest("GET", "/networks/fornt", status=404)
    assert missing == {"message": "network fornt not found (did you mean front?)"}

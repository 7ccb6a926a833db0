"""The plans in the web UI's dialogs. `tests/unit/access` checks for every route that `?plan=1` writes nothing."""

import asyncio
from dataclasses import replace

from pyswarm.docker.labels import KEPT_OF
from pyswarm.errors import Unavailable
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import (
    Channel,
    Cluster,
    GitSettings,
    GitSource,
    Secret,
    StackPreviews,
    Volume,
    VolumeOwner,
)
from pyswarm.specs import BackupSpec, Mount, SecretSpec, VolumeSpec, with_container
from tests.golden.stage import Stage
from tests.unit import cli_manager
from tests.unit.leader import FACTS
from tests.unit.previews import deploy_preview, write_shop
from tests.unit.stack_releases import NODES, agents, service, write
from tests.unit.web.state_stream import following_state
from tests.unit.web_client import web_client_over
from web.routes.git_connections import CREDENTIALS_LABEL

MIB = 1 << 20
SERVICES = (
    "node n1",
    "create db image=a:1 volume=data+logs",
    "create web image=b:1 replicas=2",
    "create pinned image=a:1 constraint=node.id==n1",
    "create agent image=c:1 mode=global",
    "update web image=b:2",
    "tick 1m",
    "node n2",
)


def staged(tmp_path, *lines, more=()):
    return web_client_over(tmp_path, *Stage(*lines, "tick 1m").view.objects(), *more)


async def plan(ui, request, body=None):
    method, path = request.split()
    ui.manager.played.answers.setdefault("volume.measure", 50 * MIB)
    answer = await ui(method, f"{path}{'&' if '?' in path else '?'}plan=1", body)
    effects = [f"{effect['kind']}: {effect['text']}" for effect in answer["effects"]]
    return effects + [f"risk: {risk['name']}" for risk in answer["risks"]]


async def cli(ui, command):
    return (await asyncio.to_thread(ui.manager, *command.split())).output


async def test_a_drain_counts_only_the_tasks_that_other_nodes_take_over(tmp_path):
    async with staged(tmp_path, *SERVICES) as ui:
        assert await plan(ui, "POST /api/nodes/n1/availability", {"availability": "drain"}) == [
            "changes: Other nodes take over 3 tasks of `db`, `web`",
            "pauses: 1 task of `pinned`, which no other node can take",
            "pauses: 1 task of `agent`: global services do not replace them elsewhere",
            "changes: Node `n1` gets no new tasks until it is active again",
            "changes: Volume `data` moves too, and its services pause for the last step (50MiB on `n1`)",
            "changes: Volume `logs` moves too, and its services pause for the last step (50MiB on `n1`)",
            "risk: service-stranded",
        ]
        question = await ui("POST", "/api/nodes/n1/availability", {"availability": "drain"}, status=409)
        planned = await ui("POST", "/api/nodes/n1/availability?plan=1", {"availability": "drain"})
        assert question == {"error": question["error"], "unconfirmed": True, **planned}


async def test_each_action_has_a_plan(tmp_path, monkeypatch):
    facts = cli_manager._facts
    monkeypatch.setattr(cli_manager, "_facts", lambda node_id: replace(facts(node_id), rotate=FACTS.rotate))
    expected = [
        (
            "POST /api/volumes/data/move",
            {"node": "n2"},
            "changes: Volume `logs` moves to `n2` (50MiB on `n1`)",
        ),
        ("POST /api/volumes/data/move", {"node": "n2"}, "pauses: `db`, for the last step of the copy"),
        ("DELETE /api/services/db", None, "stays: Volume `data` (50MiB on `n1`)"),
        ("POST /api/services/web/restart", None, "changes: A rolling update replaces 2 tasks of `web`"),
        ("POST /api/services/db/restart", None, "pauses: Service `db`, while an update replaces its 1 task"),
        ("POST /api/services/web/rollback", None, "changes: Changed the image of web"),
        ("POST /api/services/web/stop", None, "pauses: Service `web` runs no tasks until you start it again"),
        ("POST /api/services/web/scale", {"replicas": 3}, "changes: Service `web` goes from 2 to 3 replicas"),
        ("POST /api/nodes/n1/reboot", None, "pauses: 3 tasks of `agent`, `db`, `pinned`, until `n1` is back"),
        ("POST /api/nodes/n1/role", {"role": "manager"}, "changes: Node `n1` becomes a manager"),
        ("DELETE /api/nodes/n1?force=1", None, "pauses: 1 task of `db`, whose volumes are on it"),
        ("DELETE /api/nodes/n1?force=1", None, "risk: node-has-data"),
        ("POST /api/nodes/n1/images/prune", None, "goes: The untagged images on `n1`"),
        ("POST /api/join/rotate", None, "goes: The present join tokens"),
        ("DELETE /api/channels/ops", None, "goes: Channel `ops`"),
        ("DELETE /api/stacks/blog/repository", None, "stays: Stack `blog`, which keeps running"),
        ("DELETE /api/stacks/blog/repository", None, "goes: Secret `token`"),
    ]
    token = Secret(id="t", spec=SecretSpec(name="token", labels={CREDENTIALS_LABEL: ""}))
    more = [Channel(id="ops"), GitSource(id="blog", settings=GitSettings(secret="token")), token]
    async with staged(tmp_path, *SERVICES, "cluster", more=more) as ui:
        for request, body, start in expected:
            lines = await plan(ui, request, body)
            assert any(line.startswith(start) for line in lines), (request, lines)
        assert "in use by" in (await ui("DELETE", "/api/volumes/data?plan=1", status=409))["error"]
        assert "is not down" in (await ui("DELETE", "/api/nodes/n1?plan=1", status=409))["error"]


async def test_a_failover_and_a_restore_name_the_whole_group(tmp_path):
    lines = (
        "node n1",
        "volume data logs copies=2",
        "create db image=a:1 volume=data+logs",
        "tick 1m",
        "node n2",
    )
    stage = Stage(*lines, "tick 1m", "copied data n2", "copied logs n2", "down n1")
    backup = BackupSpec(to="/backups", secret="key")
    objects = [
        replace(obj, spec=replace(obj.spec, backup=backup)) if isinstance(obj, Volume) else obj
        for obj in stage.view.objects()
    ]
    async with web_client_over(tmp_path, *objects) as ui:
        for request, start in (
            (
                "POST /api/volumes/data/fail-over",
                "changes: Volume `logs` continues on `n2`, with its replica of",
            ),
            ("POST /api/volumes/data/restore", "changes: Volume `logs` gets the data of the backup"),
        ):
            assert any(line.startswith(start) for line in await plan(ui, request, {"node": "n2"}))
        ui.manager.note(stage.view.node("n1"), status=stage.view.node("n2").status)
        request = "GET /api/volumes/data/backups/restore?backup=latest&only="
        assert "stays: The present data of `logs`, as a restore point (50MiB on `n1`" in str(
            await plan(ui, request)
        )
        assert "`logs`" not in str(await plan(ui, f"{request}true"))


async def test_removing_a_volume_says_its_size_now(tmp_path):
    async with staged(
        tmp_path, "node n1", more=[Volume(id="v", spec=VolumeSpec(name="data"), node_id="n1")]
    ) as ui:
        for size, text in ((8192, "8KiB"), (50 * MIB, "50MiB"), (Unavailable("no answer"), "size unknown")):
            ui.manager.played.answers["volume.measure"] = size
            expected = (
                f"goes: Volume `data`, whose data stays as a restore point for seven days ({text} on `n1`)"
            )
            assert await plan(ui, "DELETE /api/volumes/data") == [expected]


async def test_removing_a_stack_or_its_last_service_names_what_goes_and_stays(tmp_path, project):
    (project / "key").write_text("x")
    discards = {"x-pyswarm": {"keep_anonymous_volumes": False}}
    web = service(volumes=["/scratch", "uploads:/uploads"], secrets=["key"], **discards)
    write(project, {"web": web}, volumes={"uploads": {}}, secrets={"key": {"file": "key"}})
    inherited = Volume(
        id="v",
        spec=VolumeSpec(name="f" * 64, labels=stack_labels("shop")),
        owner=VolumeOwner(service="shop_old", replica="1", path="/config"),
    )
    async with web_client_over(tmp_path, *NODES, inherited, live=True) as ui:
        await cli(ui, "stack env set shop PASSWORD=x")
        await cli(ui, "stack deploy -d shop")
        await asyncio.to_thread(
            ui.manager.wait_for, lambda view: view.by_name(Volume, "shop_uploads").node_id or None
        )
        of_stack = [line.partition(" (")[0] for line in await plan(ui, "DELETE /api/stacks/shop")]
        assert of_stack == [
            "goes: Service `shop_web`, with its 1 task",
            "stays: Anonymous volume `shop_old:/config`",
            "stays: Volume `shop_uploads`",
            "goes: The anonymous volume of `shop_web` at `/scratch`, whose data becomes a restore point",
            "goes: Network `shop_default`",
            "goes: Secret `shop_key`",
            "goes: The history of `shop`: 1 revision, and any Compose files in it",
            "stays: A restore point for seven days. To undo the removal, run `pyswarm stack restore shop`",
            "stays: The variables `PASSWORD`",
        ]
        assert (await plan(ui, "DELETE /api/services/shop_web"))[-4:] == [
            "stays: Stack `shop` without services, with its history and Compose files, until you remove it",
            "stays: Network `shop_default`",
            "stays: Secret `shop_key`",
            "stays: The variables `PASSWORD`",
        ]
        assert await plan(ui, "DELETE /api/stacks/shop/variables/PASSWORD") == [
            "goes: Variable `PASSWORD`, with its stored value",
            "stays: The value in the running services, until the next deploy",
        ]
        cancelling = await plan(ui, "POST /api/stacks/shop/cancel", {"number": 1})
        assert cancelling[0] == "changes: Revision 1 of `shop` stops, and is marked as failed"
        assert "Kept anonymous volume shop_old:/config" in await cli(ui, "stack rm -d shop")


async def test_a_previews_plan_deletes_its_data_and_a_domains_keeps_its_service(
    tmp_path, project, monkeypatch
):
    monkeypatch.setattr("cli.output.domains.WAIT", 0.0)
    write_shop(project)
    async with web_client_over(tmp_path, Cluster(id="c" * 25), *NODES, live=True) as ui:
        with agents(ui.manager):
            await cli(ui, "network create --ingress ingress")
            await cli(ui, "deploy")
            await asyncio.to_thread(deploy_preview, ui.manager, "pr1")
        (preview,) = ui.manager.objects(lambda view: view.get(StackPreviews, "shop").previews)
        of_preview = await plan(ui, f"DELETE /api/stacks/{preview.stack}?only=preview")
        of_stack = await plan(ui, "DELETE /api/stacks/shop")
        assert (
            of_preview[0] == "goes: Preview `pr1` of `shop`, with its services, volumes, variables and images"
        )
        assert any("its data on all nodes, for good (50MiB" in line for line in of_preview)
        assert all(line.startswith("goes") and line in of_stack for line in of_preview)
        assert (await plan(ui, "DELETE /api/services/shop_api/domains?address=api.shop.test"))[-2:] == [
            "goes: Domain `api.shop.test`: `shop_api` no longer gets its requests",
            "stays: Service `shop_api`, which keeps running",
        ]
        (renewal,) = await plan(ui, "POST /api/domains/shop.test/renew")
        assert renewal.startswith("changes: A new certificate for `shop.test`")


async def test_scaling_a_stopped_service_says_that_nothing_starts(tmp_path):
    async with staged(tmp_path, "node n1", "create web image=a:1") as ui:
        assert "note" not in await ui("POST", "/api/services/web/scale", {"replicas": 2})
        await ui("POST", "/api/services/web/stop")
        assert "no task starts" in (await ui("POST", "/api/services/web/scale", {"replicas": 3}))["note"]
        assert "no task starts" in await cli(ui, "service scale -d web=4")


async def test_running_a_job_now_makes_no_version_to_roll_back_to(tmp_path):
    async with staged(
        tmp_path, "node n1", "create job image=once mode=job restart.condition=none cron=@yearly"
    ) as ui:
        before = ui.manager.objects(lambda view: view.service_named("job"))
        await ui("POST", "/api/services/job/restart")
        job = ui.manager.objects(lambda view: view.service_named("job"))
    assert job.job_status.iteration == before.job_status.iteration + 1
    assert (job.previous_spec, job.previous_spec_version) == (None, 0)


async def test_a_volumes_status_follows_its_services(tmp_path):
    kept = Volume(id="kept", spec=VolumeSpec(name="data.kept-1", labels={KEPT_OF: "data"}))
    async with staged(tmp_path, "node n1", "create db image=a:1 volume=data", more=[kept]) as ui:
        db, data = ui.manager.objects(lambda view: (view.service_named("db"), view.by_name(Volume, "data")))
        async with following_state(ui) as wait_for_state:
            status = (await wait_for_state(lambda state: "volume/kept" in state["status"]))["status"]
            assert status["volume/kept"] == {"display_name": "data", "services": [], "is_kept": True}
            assert status[f"volume/{data.id}"]["services"] == [db.id]
            ui.manager.note(
                db, spec=with_container(db.spec, mounts=(Mount(source="data.kept-1", target="/d"),))
            )
            status = (await wait_for_state(lambda state: not state["status"]["volume/kept"]["is_kept"]))[
                "status"
            ]
            assert (status["volume/kept"]["services"], status[f"volume/{data.id}"]["services"]) == (
                [db.id],
                [],
            )

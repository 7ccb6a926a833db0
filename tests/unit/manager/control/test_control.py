"""The control service over an in-memory leader: versions, events, filters, redaction and repeated creates."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest

from manager.history import event_stream as module
from pyswarm.api import (
    CreateRequest,
    DeployRequest,
    Empty,
    EventMessage,
    EventsRequest,
    ExecInputMessage,
    ExecStart,
    Filter,
    GetRequest,
    ListRequest,
    NodeCommand,
    RemoveRequest,
    RemoveStackRequest,
    RotateRequest,
    SpecBox,
    UpdateRequest,
)
from pyswarm.errors import Conflict, Invalid, NotFound, Unavailable
from pyswarm.objects import Service, Task
from pyswarm.specs import (
    STACK_LABEL,
    ClusterSpec,
    ConfigSpec,
    ContainerSpec,
    ExternalCA,
    NetworkSpec,
    NodeSpec,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.transport import wire
from pyswarm.transport.rpc import Peer
from tests.unit.leader import FACTS, Leader, leading, node, task

ADMIN = Peer("admin")
AUTH = "cmVnaXN0cnktcGFzc3dvcmQ="


def web(name: str = "web", **mode: Any) -> ServiceSpec:
    container = ContainerSpec(image="web@sha256:" + "0" * 64)
    return ServiceSpec(
        name=name, mode=ServiceMode(**mode), task=TaskSpec(container=container, registry_auth=AUTH)
    )


async def create(leader: Leader, key: str = "", **spec: Any) -> Any:
    request = CreateRequest(spec=SpecBox(**spec), idempotency_key=key, resolve_image="never")
    box = await leader.control.create(request, ADMIN)
    return getattr(box, next(iter(spec)))


async def update(leader: Leader, kind: str, obj: Any, version: int | None = None, **more: Any) -> Any:
    spec = more.pop(kind, None)
    request = UpdateRequest(
        kind=kind,
        id=obj.id,
        version=obj.meta.version if version is None else version,
        spec=SpecBox(**{kind: spec}) if spec is not None else SpecBox(),
        resolve_image="never",
        **more,
    )
    return getattr(await leader.control.update(request, ADMIN), kind)


async def test_objects_are_created_found_listed_and_removed() -> None:
    async with leading() as leader:
        service = await create(leader, service=web())
        found = (await leader.control.get(GetRequest(kind="service", ref="web"), ADMIN)).service
        assert found == service
        listed = await leader.control.list(ListRequest(kind="service"), ADMIN)
        assert (listed.services, listed.revision) == ((service,), leader.controller.state.revision)
        await create(leader, config=ConfigSpec(name="c", data=b"x"))
        await leader.control.remove(RemoveRequest(kind="config", ref="c"), ADMIN)
        with pytest.raises(NotFound, match="no such config: c"):
            await leader.control.get(GetRequest(kind="config", ref="c"), ADMIN)


@pytest.mark.parametrize(
    "spec",
    [
        web("it"),
        NetworkSpec(name="it"),
        VolumeSpec(name="it"),
        SecretSpec(name="it", data=b"x"),
        ConfigSpec(name="it", data=b"x"),
    ],
    ids=lambda spec: type(spec).__name__,
)
async def test_a_removed_object_is_gone_for_the_next_request(spec: Any) -> None:
    """This holds even while nodes are still stopping its tasks."""
    kind = type(spec).__name__.removesuffix("Spec").lower()
    async with leading() as leader:
        kept = await create(leader, **{kind: replace(spec, name="its-neighbour")})
        old = await create(leader, **{kind: spec})
        await leader.control.remove(RemoveRequest(kind=kind, ref="it"), ADMIN)
        for ref in ("it", old.id, old.id[:12]):
            with pytest.raises(NotFound, match=f"no such {kind}"):
                await leader.control.get(GetRequest(kind=kind, ref=ref), ADMIN)
            with pytest.raises(NotFound):
                await leader.control.remove(RemoveRequest(kind=kind, ref=ref), ADMIN)
            with pytest.raises(NotFound):
                await update(leader, kind, replace(old, id=ref), **{kind: spec})
        listed = getattr(await leader.control.list(ListRequest(kind=kind), ADMIN), f"{kind}s")
        assert [each.id for each in listed if each.spec.name != "bridge"] == [kept.id]


async def test_a_stack_that_was_removed_is_gone() -> None:
    async with leading() as leader:
        labels = {STACK_LABEL: "shop"}
        await create(leader, service=replace(web("shop_web"), labels=labels))
        await create(leader, network=NetworkSpec(name="shop_net", labels=labels))
        assert len((await leader.control.remove_stack(RemoveStackRequest(stack="shop"), ADMIN)).actions) == 2
        with pytest.raises(NotFound, match="nothing found in stack: shop"):
            await leader.control.remove_stack(RemoveStackRequest(stack="shop"), ADMIN)


async def test_the_self_filter_selects_the_tasks_of_the_answering_node() -> None:
    tasks = [Task(id="mine", node_id=FACTS.node_id), Task(id="other", node_id="n9")]
    async with leading(objects=tasks) as leader:
        own = ListRequest(kind="task", filters=(Filter(key="node", value="self"),))
        assert [task.id for task in (await leader.control.list(own, ADMIN)).tasks] == ["mine"]


@pytest.mark.virtual_time
async def test_creating_a_service_waits_until_its_removed_namesake_is_gone() -> None:
    async with leading() as leader:
        old = await create(leader, service=web())
        await leader.control.remove(RemoveRequest(kind="service", ref="web"), ADMIN)
        waiting = asyncio.create_task(create(leader, service=web()))
        deploying = asyncio.create_task(
            leader.control.deploy(
                DeployRequest(stack="web", services=(web(),), resolve_image="never", dry_run=True), ADMIN
            )
        )
        done, _ = await asyncio.wait((waiting, deploying), timeout=0.3)
        assert not done
        await leader.controller.submit(lambda tx: tx.delete(old))
        assert (await waiting).id != old.id
        await deploying


@pytest.mark.virtual_time
async def test_waiting_for_a_name_times_out_with_a_conflict(monkeypatch) -> None:
    monkeypatch.setattr("manager.core.writes.REMOVAL_WAIT", 0.05)
    async with leading() as leader:
        await create(leader, service=web())
        await leader.control.remove(RemoveRequest(kind="service", ref="web"), ADMIN)
        with pytest.raises(Conflict, match="web is still being removed"):
            await create(leader, service=web())


@pytest.mark.virtual_time
async def test_waiting_for_a_name_fails_when_leadership_is_lost() -> None:
    async with leading() as leader:
        await create(leader, service=web())
        await leader.control.remove(RemoveRequest(kind="service", ref="web"), ADMIN)
        waiting = asyncio.create_task(create(leader, service=web()))
        assert not (await asyncio.wait([waiting], timeout=0.05))[0]
    with pytest.raises(Unavailable):
        await asyncio.wait_for(waiting, 10)


async def test_an_update_of_an_old_version_is_refused() -> None:
    async with leading() as leader:
        old = await create(leader, service=web())
        new = await update(leader, "service", old, service=web(replicas=2))
        assert new.meta.version > old.meta.version
        with pytest.raises(Conflict, match="changed meanwhile"):
            await update(leader, "service", old, service=web(replicas=3))
        assert (await update(leader, "service", old, 0, service=web(replicas=4))).spec.mode.replicas == 4


async def test_one_of_two_concurrent_updates_is_refused() -> None:
    async with leading(objects=[node("n1")]) as leader:
        service = await create(leader, service=web())
        results = await asyncio.gather(
            *(update(leader, "service", service, service=web(replicas=n)) for n in (2, 3)),
            return_exceptions=True,
        )
        assert [type(r) for r in results] == [Service, Conflict]


async def test_a_create_with_the_same_idempotency_key_returns_the_same_object() -> None:
    async with leading() as leader:
        for kind, spec in (
            ("service", web()),
            ("network", NetworkSpec(name="net")),
            ("secret", SecretSpec(name="s", data=b"x")),
            ("config", ConfigSpec(name="c", data=b"x")),
        ):
            first, second = await asyncio.gather(*(create(leader, "key", **{kind: spec}) for _ in range(2)))
            assert first == second == await create(leader, "key", **{kind: spec})
            assert len(first.id) == 25
            with pytest.raises(Conflict):
                await create(leader, "another", **{kind: spec})


async def test_an_idempotency_key_survives_a_leader_change() -> None:
    async with leading() as first:
        made = await create(first, "key", config=ConfigSpec(name="c", data=b"x"))
    async with leading(objects=[replace(made, meta=replace(made.meta, version=0))]) as second:
        again = await create(second, "key", config=ConfigSpec(name="c", data=b"x"))
        assert again.id == made.id


async def test_confidential_fields_appear_in_no_response() -> None:
    """Checks every kind of response for secret values, keys, join tokens and registry credentials."""
    secret = b"very-secret-payload"
    async with leading(objects=[node("n1")]) as leader:
        answers: list[Any] = []
        seen, notified = asyncio.Event(), asyncio.Event()

        async def watch() -> None:
            async for event in leader.control.events(EventsRequest(snapshot=True), ADMIN):
                answers.append(event)
                if event.action == "synced":
                    seen.set()
                elif seen.is_set() and event.kind == "cluster":
                    notified.set()

        watching = asyncio.ensure_future(watch())
        await seen.wait()
        made = await create(leader, secret=SecretSpec(name="s", data=secret))
        service = await create(leader, service=web())
        with_auth = replace(
            task("t1", "n1", service_id=service.id), spec=replace(task("t1", "n1").spec, registry_auth=AUTH)
        )
        await leader.put(with_auth)
        answers += [made, service, await update(leader, "service", service, service=web(replicas=2))]
        for kind in ("service", "task", "node", "network", "volume", "secret", "config"):
            answers.append(await leader.control.list(ListRequest(kind=kind), ADMIN))
        for kind, ref in (
            ("secret", "s"),
            ("service", "web"),
            ("task", "t1"),
            ("cluster", "c1"),
            ("cluster", ""),
        ):
            answers.append(await leader.control.get(GetRequest(kind=kind, ref=ref), ADMIN))
        cluster = answers[-1].cluster
        answers.append(
            await update(leader, "cluster", cluster, cluster=replace(cluster.spec, task_history_limit=1))
        )
        answers.append(await leader.control.info(Empty(), ADMIN))
        await notified.wait()
        async for event in _some(leader.control.events(EventsRequest(after=1), ADMIN), 5):
            answers.append(event)
        watching.cancel()
        for answer in answers:
            data = wire.to_bytes(answer)
            for word in (secret, b"sealed:", b"worker-secret", b"manager-secret", AUTH.encode()):
                assert word not in data, (word, answer)
        stored = await leader.store.get("service", service.id)
        assert isinstance(stored, Service) and stored.spec.task.registry_auth == AUTH, (
            "the login stays in the store for the agents"
        )


async def _some(stream: AsyncIterator[EventMessage], count: int) -> AsyncIterator[EventMessage]:
    for _ in range(count):
        yield await anext(stream)


async def test_events_list_existing_objects_and_then_whole_commits_in_order() -> None:
    async with leading(objects=[node("n1")]) as leader:
        stream = leader.control.events(EventsRequest(snapshot=True), ADMIN)
        first = [await anext(stream) for _ in range(3)]
        assert [(e.action, e.kind) for e in first] == [
            ("exists", "node"),
            ("exists", "cluster"),
            ("synced", ""),
        ]
        config = await create(leader, config=ConfigSpec(name="c", data=b"x"))
        await update(leader, "config", config, config=ConfigSpec(name="c", labels={"a": "b"}))
        await leader.control.remove(RemoveRequest(kind="config", ref="c"), ADMIN)
        events = [await anext(stream) for _ in range(3)]
        assert [e.action for e in events] == ["create", "update", "remove"]
        assert [e.revision for e in events] == sorted({e.revision for e in events})
        assert events[2].object.config is not None
        # The same for a reader that reconnects:
        again = leader.control.events(EventsRequest(after=events[0].revision), ADMIN)
        assert [(await anext(again)).action for _ in range(2)] == ["update", "remove"]


async def test_a_filter_selects_only_the_kinds_that_support_it() -> None:
    async with leading(objects=[node("n1")]) as leader:
        service = await create(leader, service=web())
        for filters in (
            (Filter(key="service", value="web"),),  # only tasks support this filter
            (Filter(key="type", value="task"),),
            (Filter(key="type", value="task"), Filter(key="node", value="n1")),
        ):
            stream = leader.control.events(EventsRequest(filters=filters, snapshot=True), ADMIN)
            while (event := await anext(stream)).action != "synced":
                assert event.kind == "task"
            await leader.put(
                replace(
                    await leader.node("n1"),
                    description=replace(node("x").description, kernel=str(id(filters))),
                )
            )
            await leader.put(task(f"t{id(filters)}", "n1", service_id=service.id))
            assert (await anext(stream)).kind == "task"
            await stream.aclose()  # type: ignore[attr-defined]


@pytest.mark.parametrize("key", ["type", "nonsense"])
async def test_an_unknown_filter_is_refused_before_anything_happens(key: str) -> None:
    async with leading() as leader:
        with pytest.raises(Invalid):
            await anext(leader.control.events(EventsRequest(filters=(Filter(key=key, value="x"),)), ADMIN))
        with pytest.raises(Invalid):
            await leader.control.list(ListRequest(kind="config", filters=(Filter(key="nonsense"),)), ADMIN)


async def test_a_slow_event_reader_gets_an_error_instead_of_an_unbounded_queue(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "EVENT_QUEUE", 3)
    async with leading() as leader:
        stream = leader.control.events(EventsRequest(snapshot=True), ADMIN)
        await anext(stream)
        for number in range(6):
            await create(leader, config=ConfigSpec(name=f"c{number}", data=b"x"))
        with pytest.raises(Unavailable, match="not read fast enough"):
            async for _ in stream:
                pass
        await create(leader, config=ConfigSpec(name="last", data=b"x"))


async def test_only_labels_of_secrets_and_configs_change() -> None:
    async with leading() as leader:
        secret = await create(leader, secret=SecretSpec(name="s", data=b"x"))
        labelled = await update(leader, "secret", secret, secret=SecretSpec(name="s", labels={"a": "b"}))
        assert labelled.spec.labels == {"a": "b"}
        same = await update(leader, "secret", labelled, secret=SecretSpec(name="s", data=b"x"))
        for spec in (SecretSpec(name="s", data=b"y"), SecretSpec(name="other")):
            with pytest.raises(Invalid, match="only updates to Labels"):
                await update(leader, "secret", same, secret=spec)
        config = await create(leader, config=ConfigSpec(name="c", data=b"x"))
        with pytest.raises(Invalid, match="only updates to Labels"):
            await update(leader, "config", config, config=ConfigSpec(name="c", data=b"y"))


async def test_an_update_without_credentials_keeps_the_old_ones() -> None:
    async with leading() as leader:
        service = await create(leader, service=web())
        spec = replace(web(replicas=2), task=replace(web().task, registry_auth=""))
        await update(leader, "service", service, service=spec)
        stored = await leader.store.get("service", service.id)
        assert isinstance(stored, Service)
        assert stored.spec.task.registry_auth == AUTH
        assert stored.spec.task == web().task or stored.spec_version == service.spec_version + 1


async def test_rollback_and_force() -> None:
    async with leading() as leader:
        service = await create(leader, service=web())
        with pytest.raises(Invalid, match="no previous version"):
            await update(leader, "service", service, rollback=True)
        forced = await update(leader, "service", service, service=web(), force=True)
        assert forced.spec.task.force_update == 1
        back = await update(leader, "service", forced, rollback=True)
        assert back.spec.task.force_update == 0
        assert back.update_status is not None and back.update_status.state == "rollback_started"


async def test_a_dry_run_reports_what_would_change_and_changes_nothing() -> None:
    async with leading() as leader:
        request = DeployRequest(stack="shop", services=(web("shop_web"),), resolve_image="never")
        before = leader.controller.state.revision
        tried = await leader.control.deploy(replace(request, dry_run=True), ADMIN)
        assert leader.controller.state.revision == before
        done = await leader.control.deploy(request, ADMIN)
        assert [(a.kind, a.name, a.action) for a in tried.actions] == [
            (a.kind, a.name, a.action) for a in done.actions
        ]
        again = await leader.control.deploy(request, ADMIN)
        assert [a.action for a in again.actions] == ["unchanged"]


async def test_an_image_that_cannot_be_pinned_is_a_warning() -> None:
    async with leading() as leader:
        spec = replace(web("shop_web"), task=replace(web().task, container=ContainerSpec(image="web")))
        response = await leader.control.deploy(DeployRequest(stack="shop", services=(spec,)), ADMIN)
        assert len(response.warnings) == 1
        assert "image web could not be resolved" in response.warnings[0]


async def test_tokens_rotate() -> None:
    async with leading() as leader:
        assert (await leader.control.join_tokens(RotateRequest(), ADMIN)).worker == "worker-secret"
        rotated = await leader.control.join_tokens(RotateRequest(worker_token=True), ADMIN)
        assert (rotated.worker, rotated.manager) == ("new", "manager-secret")


async def test_unsupported_cluster_settings_are_refused() -> None:
    async with leading() as leader:
        cluster = (await leader.control.get(GetRequest(kind="cluster", ref=""), ADMIN)).cluster
        bad = ClusterSpec(external_cas=(ExternalCA(url="http://ca.example"),))
        with pytest.raises(Invalid, match="external_cas"):
            await update(leader, "cluster", cluster, cluster=bad)


async def test_node_names_are_unique() -> None:
    async with leading(objects=[node("n1"), node("n2")]) as leader:
        with pytest.raises(Conflict):
            await update(leader, "node", await leader.node("n1"), node=NodeSpec(name="n2"))


async def test_a_stream_must_start_with_a_request_message() -> None:
    async def nothing() -> AsyncIterator[Any]:
        return
        yield

    async def start() -> AsyncIterator[ExecInputMessage]:
        yield ExecInputMessage(start=ExecStart(task="t1"), kind="start")

    async def command() -> AsyncIterator[NodeCommand]:
        yield NodeCommand(verb="image.ls", node="n1")

    ended = task("t1", "n1")
    ended = replace(ended, status=replace(ended.status, state=ended.status.state.FAILED))
    async with leading(objects=[node("n1"), ended]) as leader:
        for stream in (leader.control.exec(nothing(), ADMIN), leader.control.command(nothing(), ADMIN)):
            with pytest.raises(Invalid, match="must start with a message"):
                await anext(stream)
        with pytest.raises(Conflict, match="is not running"):
            await anext(leader.control.exec(start(), ADMIN))
        with pytest.raises(Unavailable, match="not connected"):
            await anext(leader.control.command(command(), ADMIN))

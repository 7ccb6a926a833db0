"""RBAC: other stacks' objects, privileges on nodes, passwords and sessions."""

import asyncio
import dataclasses
import json
from contextlib import aclosing
from dataclasses import replace

import pytest

from manager.auth import command_permissions, privileges, visibility
from manager.auth.rbac import Access, access_of
from manager.users import handlers as user_handlers
from manager.users import passwords
from manager.users.login_rate_limit import LoginRateLimiter
from pyswarm.api import (
    METHODS,
    Empty,
    EventsRequest,
    ExecInputMessage,
    ExecStart,
    GetRequest,
    IssueClientRequest,
    ListRequest,
    LogsRequest,
    NodeCommand,
    NodeReply,
    RemoveRequest,
    RemoveStackRequest,
    RemoveUserRequest,
    SaveUserRequest,
    SetPasswordRequest,
    SpecBox,
    StatsRequest,
    UpdateRequest,
)
from pyswarm.errors import Conflict, Invalid, NotFound, PermissionDenied, PyswarmError, Unavailable
from pyswarm.objects import ContainerStats, Grant, ManagerStatus, TaskState, TaskStatus
from pyswarm.plumbing.clock import SystemClock
from pyswarm.specs import (
    STACK_LABEL,
    BackupSpec,
    ConfigSpec,
    ContainerSpec,
    DeviceMapping,
    Driver,
    EndpointSpec,
    FileReference,
    Hook,
    IpamPool,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    NodeSpec,
    PortConfig,
    PreStartHook,
    SecretSpec,
    ServiceMode,
    TaskSpec,
    VolumeSpec,
)
from pyswarm.transport import wire
from pyswarm.transport.rpc import Peer
from tests.servicers import snake, streamed
from tests.unit.leader import node, task
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, of, service
from tests.unit.timing import DEADLINE

pytestmark = pytest.mark.usefixtures("cheap_hashing")


async def try_call(api, method, peer):
    """Call a method with an empty request, and return its error."""
    request = wire.from_bytes(method.request, b"")
    call = getattr(api, snake(method.name))
    try:
        async with asyncio.timeout(DEADLINE):
            if not method.server_stream:
                await call(request, peer)
                return None
            async with aclosing(
                call(streamed(request) if method.client_stream else request, peer)
            ) as answers:
                async for _ in answers:
                    return None
    except (PyswarmError, TimeoutError) as error:
        return error


CONTROL = [method for method in METHODS if method.service == "Control"]


async def test_an_unknown_user_can_call_nothing():
    async with cluster() as c:
        for stranger in (Peer("user", "nobody", "c1"), Peer("user", session="replayed"), Peer("user")):
            for method in CONTROL:
                assert isinstance(await try_call(c.api, method, stranger), PermissionDenied), method.name


async def test_an_operator_of_a_stack_has_access_only_to_that_stack():
    async with cluster(node("n1")) as c:
        ann = await c.user("ann", SHOP)
        theirs = await c.create(ROOT, service=service("blog"))
        secret = await c.create(ROOT, secret=of("blog", "key", SecretSpec, data=b"x"))
        await c.deploy(ann, "shop", service(), networks=(of("shop", "default", NetworkSpec),))
        (own,) = (await c.api.list(ListRequest(kind="service"), ann)).services
        assert own.spec.name == "shop_web"
        assert (await c.update(ann, own, replace(own.spec, mode=ServiceMode(replicas=3)))).replicas == 3

        for ref in (theirs.id, "blog_web", theirs.id[:6]):
            with pytest.raises(NotFound):
                await c.api.get(GetRequest(kind="service", ref=ref), ann)
        attempts = [
            c.update(ann, theirs),
            c.api.remove(RemoveRequest(kind="service", ref="blog_web"), ann),
            c.api.remove(RemoveRequest(kind="secret", ref="blog_key"), ann),
            c.api.remove(RemoveRequest(kind="node", ref="n1", force=True), ann),
            c.api.remove_stack(RemoveStackRequest(stack="blog"), ann),
            c.deploy(ann, "blog", service("blog")),
            c.deploy(ann, "blog", service("blog"), dry_run=True),
            c.deploy(ann, "shop", service("blog")),
            c.deploy(ann, "shop", secrets=(of("blog", "key", SecretSpec, data=b"x"),)),
            c.create(ann, service=service("blog", "more")),
            c.create(ann, service=replace(service("blog", "more"), labels={STACK_LABEL: "shop"})),
            c.create(ann, volume=VolumeSpec(name="free")),
            c.update(ann, own, replace(own.spec, labels={STACK_LABEL: "blog"})),
            c.update(ann, own, replace(own.spec, labels={})),
            c.api.update(UpdateRequest(kind="node", id="n1", spec=SpecBox(node=NodeSpec())), ann),
            c.api.update(
                UpdateRequest(kind="node", id="n1", spec=SpecBox(node=node("n1").spec), external_addrs=()),
                ann,
            ),
            c.create(ann, service=service(name="spy", secrets=(FileReference(source_id=secret.id),))),
        ]
        for number, attempt in enumerate(attempts):
            with pytest.raises((PermissionDenied, NotFound)):
                await attempt
                pytest.fail(f"attempt {number} was let through")
        before = {theirs.id: theirs, secret.id: secret}
        names = await c.leader.controller.read(lambda view: [s.spec.name for s in view.services()])
        assert sorted(names) == ["blog_web", "shop_web"]
        assert (await c.api.get(GetRequest(kind="service", ref=theirs.id), ROOT)).service == before[theirs.id]


async def test_an_object_that_an_administrator_shares_can_be_used():
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        labels = {"pyswarm.lent-to": "blog, shop"}
        await c.create(ROOT, network=NetworkSpec(name="front", labels=labels))
        await c.create(ROOT, network=NetworkSpec(name="back"))
        await c.create(ROOT, volume=VolumeSpec(name="media"))
        seen = (await c.api.list(ListRequest(kind="network"), ann)).networks
        assert [network.spec.name for network in seen] == ["front"]
        await c.create(ann, service=service(networks=(NetworkAttachmentSpec(target="front"),)))
        for more in (
            {"networks": (NetworkAttachmentSpec(target="back"),)},
            {"mounts": (Mount(source="media", target="/m"),)},
            {"mounts": (Mount(source="blog_data", target="/m"),)},
        ):
            with pytest.raises(PermissionDenied, match="may not use"):
                await c.create(ann, service=service(name="other", **more))
        await c.create(ann, service=service(name="db", mounts=(Mount(source="shop_data", target="/m"),)))


PRIVILEGES = {
    "cloud metadata": {"cloud_metadata": True},
    "bind": {"mounts": (Mount(type="bind", source="/", target="/host"),)},
    "device": {
        "mounts": (
            Mount(source="shop_x", target="/x", volume_driver=Driver(options={"type": "none", "o": "bind"})),
        )
    },
    "tmpfs": {"mounts": (Mount(type="tmpfs", target="/x", tmpfs_options=("bind",)),)},
    "options": {
        "mounts": (Mount(target="/x", volume_driver=Driver(options={"type": "tmpfs", "o": 'size={{"1m"}}'})),)
    },
    "name": {"mounts": (Mount(source='shop_{{"x"}}', target="/x"),)},
    "privileged": {"privileged": True},
    "cap_add": {"cap_add": ("sys_admin",)},
    "all": {"cap_add": ("ALL",)},
    "seccomp": {"security_opt": ("seccomp=unconfined",)},
    "devices": {"devices": (DeviceMapping(path_on_host="/dev/sda"),)},
    "pid": {"pids_mode": "host"},
    "network": {"network_mode": "host"},
    "pre_start hook": {"pre_start": (PreStartHook(privileged=True),)},
    "hook": {"post_start": (Hook(command=("true",), privileged=True),)},
    "cgroup": {"cgroup_parent": "/"},
}


@pytest.mark.parametrize("name", PRIVILEGES)
async def test_privileged_settings_need_an_administrator(name):
    async with cluster() as c:
        for peer in (await c.user("ann", SHOP), await c.user("bob", Grant(role="operator"))):
            with pytest.raises(PermissionDenied, match="needs more access to its node"):
                await c.create(peer, service=service(**PRIVILEGES[name]))
        boss = await c.user("boss", Grant(role="admin"))
        assert (await c.create(boss, service=service(**PRIVILEGES[name]))).spec.name == "shop_web"


@pytest.mark.parametrize("port", [22, 2377, 4789, 8443, 7777])
async def test_an_operator_cannot_publish_the_nodes_own_ports(port):
    manager = replace(node("m1"), manager_status=ManagerStatus(addr="192.0.2.1:7777"))
    async with cluster(manager) as c:
        page = replace((await c.api.info(Empty(), ROOT)).cluster.spec, ui_addr="0.0.0.0:8443")
        await c.api.update(UpdateRequest(kind="cluster", id="c1", spec=SpecBox(cluster=page)), ROOT)
        bob = await c.user("bob", Grant(role="operator"))

        def published(number):
            ports = (PortConfig(target_port=80, published_port=number),)
            return replace(service(), endpoint=EndpointSpec(ports=ports))

        with pytest.raises(PermissionDenied, match=f"port {port}"):
            await c.create(bob, service=published(port))
        await c.create(bob, service=published(8080))


def test_every_container_field_is_either_harmless_or_checked():
    fields = {field.name for field in dataclasses.fields(ContainerSpec)}
    assert fields >= privileges.HARMLESS
    plain = TaskSpec(container=ContainerSpec(image="web"))
    assert privileges.of_task(plain) == []
    newer = replace(plain, container=replace(plain.container, unknown=b"\x01"))
    assert privileges.of_task(newer) == ["unknown"], (
        "an unknown field from a newer version counts as privileged"
    )


@pytest.mark.parametrize(
    ("options", "power"),
    [
        ({}, False),
        ({"type": "tmpfs", "device": "tmpfs", "o": "size=10m,uid=1000"}, False),
        ({"type": "tmpfs", "device": "/etc", "o": "size=10m,bind"}, True),
        ({"type": "none", "device": "/etc", "o": "bind"}, True),
        ({"device": "/etc", "o": "bind"}, True),
        ({"type": "nfs", "device": ":/x", "o": "addr=192.0.2.1"}, True),
    ],
)
async def test_an_operators_volume_cannot_mount_the_nodes_files(options, power):
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        volume = of("shop", "data", VolumeSpec, driver=Driver(name="local", options=options))
        if power:
            with pytest.raises(PermissionDenied):
                await c.create(ann, volume=volume)
        else:
            await c.create(ann, volume=volume)


async def test_only_an_administrator_can_set_a_backups_destination_and_secret():
    async def deploy(peer, to="/backups", every=0.0, data=b"RESTIC_PASSWORD=a"):
        volume = of("shop", "data", VolumeSpec, backup=BackupSpec(to=to, secret="key", every=every))
        key = of("shop", "key", SecretSpec, data=data)
        await c.deploy(peer, "shop", service(), volumes=(volume,), secrets=(key,))

    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        with pytest.raises(PermissionDenied, match="backup"):
            await deploy(ann)
        await deploy(ROOT)
        await deploy(ann, every=3600.0)
        await c.deploy(ann, "shop", service(), volumes=(of("shop", "data", VolumeSpec),))  # it keeps them
        with pytest.raises(PermissionDenied, match="backup"):
            await c.deploy(
                ann, "shop", service(), volumes=(of("shop", "data", VolumeSpec, ended=("backup",)),)
            )
        program = b"RESTIC_PASSWORD_COMMAND=true"
        for change in ({"to": "/etc"}, {"data": program}, {"data": b"export " + program}):
            with pytest.raises(PermissionDenied, match="backup"):
                await deploy(ann, **change)


async def test_a_volume_hook_cannot_be_used_to_enter_a_privileged_container():
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        privileged = service(privileged=True, mounts=(Mount(source="shop_data", target="/data"),))
        await c.deploy(ROOT, "shop", privileged, volumes=(of("shop", "data", VolumeSpec),))
        hooked = of("shop", "data", VolumeSpec, copies=2, before=("sync",))
        with pytest.raises(PermissionDenied, match=r"volume shop_data .*before"):
            await c.deploy(ann, "shop", privileged, volumes=(hooked,))


async def test_only_an_administrator_can_create_lan_networks():
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        lan = Driver(name="macvlan", options={"parent": "eth0"})
        pool = IpamPool(subnet="192.168.7.0/24")
        await c.create(ann, network=of("shop", "front", NetworkSpec))
        with pytest.raises(PermissionDenied, match="macvlan and ipvlan"):
            await c.create(ann, network=of("shop", "lan", NetworkSpec, driver=lan, ipam=(pool,)))


async def test_an_operator_can_scale_a_privileged_service_but_not_change_it():
    agent = {"mounts": (Mount(type="bind", source="/var/run/docker.sock", target="/d"),)}
    async with cluster(node("n1")) as c:
        ann = await c.user("ann", SHOP)
        made = await c.create(ROOT, service=service(**agent))
        made = await c.update(ann, made, replace(made.spec, mode=ServiceMode(replicas=2)))
        made = await c.update(ann, made, force=True)
        with pytest.raises(PermissionDenied):
            await c.update(ann, made, service(**agent, args=("sh",)))
        running = TaskStatus(state=TaskState.RUNNING)
        one = replace(task("t1", "n1"), service_id=made.id, spec=made.spec.task, status=running)
        await c.leader.put(replace(one, service_labels=made.spec.labels))
        start = ExecInputMessage(start=ExecStart(task="t1", argv=("sh",)), kind="start")
        with pytest.raises(PermissionDenied, match="may not exec in or attach to"):
            await anext(c.api.exec(streamed(start), ann))
        for verb in (
            "task.read",
            "task.write",
            "task.forward",
            "image.load",
            "node.doctor",
            "volume.send",
            "made.up",
        ):
            with pytest.raises(PermissionDenied):
                await anext(c.api.command(streamed(NodeCommand(verb=verb, args='{"task": "t1"}')), ann))
        # an unprivileged service may not be rolled back to a privileged version
        plain = await c.update(ROOT, made, service())
        with pytest.raises(PermissionDenied):
            await c.update(ann, plain, rollback=True)


@pytest.mark.parametrize(
    ("role", "network_mode", "error"),
    [("viewer", "", "no role"), ("operator", "host", "no role"), ("operator", "", "n1 is not connected")],
)
async def test_only_operators_forward_ports_and_never_to_a_node(role, network_mode, error):
    async with cluster(node("n1")) as c:
        ann = await c.user("ann", replace(SHOP, role=role))
        made = await c.create(ROOT, service=service(network_mode=network_mode))
        target = replace(task("t1", "n1"), service_id=made.id, spec=made.spec.task)
        await c.leader.put(replace(target, service_labels=made.spec.labels))
        command = NodeCommand(node="n1", verb="task.forward", args='{"task": "t1", "port": 80}')
        with pytest.raises(PyswarmError, match=error):
            await anext(c.api.command(streamed(command), ann))


async def test_a_viewer_of_a_stack_sees_nothing_of_others():
    async with cluster(node("n1")) as c:
        eve = await c.user("eve", Grant(stack="shop"))
        for stack in ("shop", "blog"):
            made = await c.create(ROOT, service=service(stack))
            await c.create(ROOT, config=of(stack, "c", ConfigSpec, data=b"text"))
            one = replace(task(f"t-{stack}", "n1"), service_id=made.id, service_labels=made.spec.labels)
            await c.leader.put(one)
            c.leader.dispatcher.stats[one.id] = ContainerStats(task_id=one.id)
        for kind, count in (("service", 1), ("task", 1), ("config", 1), ("node", 1), ("secret", 0)):
            found = await c.api.list(ListRequest(kind=kind), eve)
            assert len(getattr(found, f"{kind}s")) == count, kind
        assert [s.task_id for s in (await c.api.stats(StatsRequest(), eve)).stats] == ["t-shop"]
        assert (await c.api.stats(StatsRequest(tasks=("t-blog",)), eve)).stats == ()
        with pytest.raises(NotFound):
            await anext(c.api.logs(LogsRequest(tasks=("t-blog",)), eve))
        received = []
        async with aclosing(c.api.events(EventsRequest(snapshot=True), eve)) as events:
            async for event in events:
                if event.action == "synced":
                    break
                received.append(event.name)
        assert not [name for name in received if "blog" in name] and "shop_web" in received
        with pytest.raises(PermissionDenied):
            await c.api.remove(RemoveRequest(kind="service", ref="shop_web"), eve)


async def test_users_see_only_their_own_volumes_on_a_node():
    """This applies to every listing: `docker volume ls` and `docker system df` query a node directly."""
    async with cluster(node("n1")) as c:
        eve, all_of_it = await c.user("eve", Grant(stack="shop")), Access(name="bob", grants=(Grant(),))
        for stack in ("shop", "blog"):
            made = await c.create(ROOT, service=service(stack))
            await c.create(ROOT, volume=of(stack, "data", VolumeSpec))
            one = replace(task(f"t-{stack}", "n1"), service_id=made.id, service_labels=made.spec.labels)
            await c.leader.put(one)
        rows = [{"Name": f"{stack}_data", "Tasks": []} for stack in ("shop", "blog")]
        rows += [{"Name": name, "Tasks": [f"t-{stack}"]} for name, stack in (("a1", "shop"), ("b2", "blog"))]
        rows.append({"Name": "c3", "Tasks": []})
        reply = NodeReply(kind="result", text=json.dumps(rows))

        async def received(access):
            command = NodeCommand(verb="volume.ls")
            await c.leader.controller.read(
                lambda view: command_permissions.authorize(access(view), view, command)
            )
            found = await c.leader.controller.read(
                lambda view: visibility.filter_reply(access(view), view, command.verb, reply)
            )
            return [row["Name"] for row in json.loads(found.text)]

        assert await received(lambda view: access_of(view, eve, 0)) == ["shop_data", "a1"]
        assert await received(lambda view: all_of_it) == [row["Name"] for row in rows]


async def test_changed_permissions_apply_immediately_and_close_streams():
    async with cluster() as c:
        ann = await c.user("ann", SHOP)
        async with aclosing(c.api.events(EventsRequest(snapshot=True), ann)) as events:
            await anext(events)
            await c.api.save_user(SaveUserRequest(name="ann", grants=(Grant(stack="blog"),)), ROOT)
            with pytest.raises(PermissionDenied, match="changed"):
                async with asyncio.timeout(DEADLINE):
                    async for _ in events:
                        pass
        with pytest.raises(PermissionDenied):
            await c.deploy(ann, "shop", service())
        await c.api.info(Empty(), ann)
        await c.api.save_user(SaveUserRequest(name="ann", renew=True), ROOT)
        with pytest.raises(PermissionDenied, match="contexts were revoked"):
            await c.api.info(Empty(), ann)
        bob = await c.user("bob", SHOP)
        await c.api.remove_user(RemoveUserRequest(name="bob"), ROOT)
        again = await c.user("bob", SHOP)
        with pytest.raises(PermissionDenied):
            await c.api.info(Empty(), bob)
        assert (await c.api.info(Empty(), again)).user.name == "bob"


@pytest.mark.virtual_time
async def test_events_name_the_user():
    async with cluster() as c:
        async with aclosing(c.api.events(EventsRequest(), ROOT)) as events:
            coming = asyncio.ensure_future(anext(events))
            await asyncio.sleep(0.05)
            ann = await c.user("ann", SHOP, password="correct horse battery")
            first = await coming
            assert (first.kind, first.action, first.name, first.by) == ("user", "create", "ann", "root")
            await c.sign_in("ann", "correct horse battery")
            await c.create(ann, service=service())
            made = await anext(events)
            assert (made.kind, made.action, made.name, made.by) == ("service", "create", "shop_web", "ann")
            assert b"correct" not in wire.to_bytes(first)


async def test_a_context_is_issued_for_the_requesting_user():
    async with cluster() as c:
        ann, boss = await c.user("ann", SHOP), await c.user("boss", Grant(role="admin"))

        async def issued(peer, user="", admin=False):
            request = IssueClientRequest(name="laptop", csr="CSR", user=user, admin=admin)
            return (await c.api.issue_client(request, peer)).cert

        assert await issued(ROOT, admin=True) == "certificate of laptop"
        assert (
            await issued(ROOT, "ann")
            == await issued(ann)
            == await issued(boss, "ann")
            == f"certificate of user {ann.node_id}"
        )
        assert await issued(boss, admin=True) == f"certificate of user {boss.node_id}"
        for peer, user, admin in ((ROOT, "", False), (boss, "", False), (ROOT, "ann", True)):
            with pytest.raises(Invalid, match="say whose rights"):
                await issued(peer, user, admin)
        with pytest.raises(PermissionDenied):
            await issued(ann, admin=True)
        with pytest.raises(PermissionDenied):
            await issued(ann, "boss")
        with pytest.raises(NotFound, match="did you mean ann"):
            await issued(ROOT, "anm")


async def test_an_administrators_own_password_changes_only_with_the_current_one():
    old, new = "correct horse battery", "battery staple horse"
    async with cluster() as c:
        boss = await c.user("boss", Grant(role="admin"), password=old)
        for name in ("", "boss"):
            with pytest.raises(PermissionDenied, match="needs the current one"):
                await c.api.set_password(SetPasswordRequest(name=name, password=new), boss)
        with pytest.raises(PermissionDenied, match="only with the current one"):
            await c.api.save_user(SaveUserRequest(name="boss", password=new), boss)
        await c.sign_in("boss", old)
        await c.api.set_password(SetPasswordRequest(password=new, current=old), boss)
        await c.sign_in("boss", new)

        newcomer = await c.user("newcomer", Grant(role="admin"))
        await c.api.set_password(SetPasswordRequest(password=new), newcomer)
        await c.api.set_password(SetPasswordRequest(name="boss", password=old), newcomer)


async def test_a_password_change_ends_sessions_permanently():
    async with cluster() as c:
        await c.user("ann", SHOP, password="correct horse battery")
        sessions = [
            Peer("user", session=(await c.sign_in("ann", "correct horse battery")).session) for _ in range(2)
        ]
        assert (await c.api.info(Empty(), sessions[0])).user.name == "ann"
        await c.api.sign_out(Empty(), sessions[0])
        with pytest.raises(PermissionDenied, match="sign in"):
            await c.api.info(Empty(), sessions[0])
        await c.api.info(Empty(), sessions[1])
        with pytest.raises(PermissionDenied, match="needs the current one"):
            await c.api.set_password(
                SetPasswordRequest(password="battery staple horse", current="guess"), sessions[1]
            )
        change = SetPasswordRequest(password="battery staple horse", current="correct horse battery")
        await c.api.set_password(change, sessions[1])
        with pytest.raises(PermissionDenied):
            await c.api.info(Empty(), sessions[1])
        with pytest.raises(PermissionDenied):
            await c.sign_in("ann", "correct horse battery")
        await c.sign_in("ann", "battery staple horse")
        stored = await c.leader.controller.read(lambda view: wire.to_bytes(view.cluster))
        assert b"battery" not in stored


async def test_secret_data_is_shown_to_no_user():
    async with cluster() as c:
        await c.user("ann", SHOP, password="correct horse battery")
        await c.create(ROOT, secret=SecretSpec(name="key", data=b"content"))
        for answer in (
            await c.api.users(Empty(), ROOT),
            await c.api.info(Empty(), ROOT),
            await c.api.list(ListRequest(kind="secret"), ROOT),
            await c.api.get(GetRequest(kind="cluster", ref=""), ROOT),
        ):
            assert not any(word in wire.to_bytes(answer) for word in (b"sealed", b"content")), answer


async def test_password_guessing_is_rate_limited(monkeypatch):
    monkeypatch.setattr(
        user_handlers.passwords, "matches", lambda password, stored: password == "right" and bool(stored)
    )
    async with cluster() as c:
        await c.user("ann", SHOP, password="correct horse battery")
        for name in ("ann", "nobody", "ann", "ann", "ann", "ann"):
            with pytest.raises(PermissionDenied, match=user_handlers.BAD_CREDENTIALS):
                await c.sign_in(name, "guess")
        with pytest.raises(PermissionDenied, match="too many wrong passwords"):
            await c.sign_in("ann", "right")
        await c.sign_in("ann", "right", "192.0.2.2")


async def test_simultaneous_guesses_do_not_skip_the_wait():
    async with cluster() as c:
        await c.user("ann", SHOP, password="correct horse battery")
        errors = await asyncio.gather(*(c.sign_in("ann", "guess") for _ in range(20)), return_exceptions=True)
        assert [str(error) for error in errors].count(user_handlers.BAD_CREDENTIALS) == 5


async def test_cancelled_guesses_count_and_are_hashed_one_at_a_time(monkeypatch):
    hashes = []

    def start_hash(executor, work):
        hashes.append(asyncio.Future())
        return hashes[-1]

    async with cluster() as c:
        with monkeypatch.context() as patch:
            patch.setattr(asyncio.get_running_loop(), "run_in_executor", start_hash)
            for _ in range(5):
                guess = asyncio.create_task(c.sign_in("ann", "guess"))
                for _ in range(50):
                    await asyncio.sleep(0)
                guess.cancel()
                await asyncio.wait([guess])
        assert len(hashes) == 1
        hashes[0].set_result(False)
        with pytest.raises(PermissionDenied, match="too many wrong passwords"):
            await c.sign_in("ann", "guess")


async def test_successful_and_unchecked_sign_ins_are_refunded(monkeypatch):
    async with cluster() as c:
        await c.user("ann", SHOP, password="correct horse battery")
        with monkeypatch.context() as patch:
            patch.setattr(user_handlers, "MAX_QUEUED_CHECKS", 0)
            for _ in range(6):
                with pytest.raises(Unavailable):
                    await c.sign_in("ann", "correct horse battery")
        for number in range(25):
            await c.sign_in("ann", "correct horse battery", f"192.0.2.{number}")


@pytest.mark.parametrize("field", ["name", "password", "source"])
async def test_an_oversized_sign_in_field_is_refused_before_use(field):
    async with cluster() as c:
        with pytest.raises(PermissionDenied, match="is longer than"):
            await c.sign_in(**{"name": "ann", "password": "guess", field: "x" * 2000})


def test_ipv4_clients_of_a_dual_stack_socket_are_told_apart():
    attempts = LoginRateLimiter()
    for _ in range(5):
        attempts.failed("ann", "::ffff:192.0.2.1", 0.0)
    attempts.check("ann", "::ffff:192.0.2.2", 0.0)
    with pytest.raises(PermissionDenied):
        attempts.check("ann", "192.0.2.1", 0.0)


def test_a_flood_of_other_names_does_not_end_a_wait():
    attempts = LoginRateLimiter()
    for _ in range(5):
        attempts.failed("ann", "192.0.2.1", 0.0)
    for number in range(6000):
        attempts.failed(f"user{number}", "192.0.2.2", 0.0)
    with pytest.raises(PermissionDenied):
        attempts.check("ann", "192.0.2.1", 0.0)


def test_a_password_is_verified_by_its_salted_hash(monkeypatch):
    monkeypatch.undo()
    stored = passwords.digest("correct horse battery")
    assert passwords.matches("correct horse battery", stored) and not passwords.matches(
        "correct hors", stored
    )
    assert stored != passwords.digest("correct horse battery") and not passwords.matches("", b"")


def test_sign_in_delays_grow_and_expire():
    attempts = LoginRateLimiter()
    for now in range(10):
        attempts.failed("ann", "2001:db8::1", float(now))
    with pytest.raises(PermissionDenied, match="in 32 s"):
        attempts.check("ann", "2001:db8::2", 9.0)
    attempts.check("ann", "2001:db8:1::2", 9.0)
    attempts.check("ann", "2001:db8::2", 41.0)


def test_failures_behind_one_address_do_not_lock_out_other_users():
    attempts = LoginRateLimiter()
    attempts.succeeded("eve", "192.0.2.1")
    for number in range(15):
        attempts.failed("ann", "192.0.2.1", float(number))
    attempts.check("bob", "192.0.2.1", 15.0)
    for number in range(100):
        attempts.failed(f"user{number}", "192.0.2.1", 20.0)
    with pytest.raises(PermissionDenied, match="in 8 s"):
        attempts.check("bob", "192.0.2.1", 20.0)
    attempts.check("eve", "192.0.2.1", 20.0)


def test_guessing_one_account_from_many_addresses_waits_long():
    attempts = LoginRateLimiter()
    attempts.succeeded("ann", "203.0.113.1")
    for source in range(30):
        attempts.failed("ann", f"192.0.2.{source}", 100.0)
    with pytest.raises(PermissionDenied, match="in 900 s"):
        attempts.check("ann", "198.51.100.1", 100.0)
    attempts.check("ann", "203.0.113.1", 100.0)


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (SaveUserRequest(name="a b", grants=(SHOP,), create=True), Invalid),
        (SaveUserRequest(name="root", grants=(SHOP,), create=True), Invalid),
        (SaveUserRequest(name="ok", create=True), Invalid),
        (SaveUserRequest(name="ok", grants=(Grant(role="admin", stack="shop"),), create=True), Invalid),
        (SaveUserRequest(name="ok", grants=(SHOP,), password="short", create=True), Invalid),
        (SaveUserRequest(name="ANN", grants=(SHOP,), create=True), Conflict),
        (SaveUserRequest(name="ann", grants=(SHOP,), create=True), Conflict),
        (SaveUserRequest(name="new", grants=(SHOP,)), NotFound),
    ],
)
async def test_bad_users_change_nothing(request_, error):
    async with cluster() as c:
        await c.user("ann", SHOP)
        before = await c.api.users(Empty(), ROOT)
        with pytest.raises(error):
            await c.api.save_user(request_, ROOT)
        assert await c.api.users(Empty(), ROOT) == before


async def test_a_session_ends_when_idle_and_at_its_limit(monkeypatch):
    now = [SystemClock().now()]
    monkeypatch.setattr(SystemClock, "now", lambda self: now[0])
    async with cluster() as c:
        await c.user("ann", SHOP, password="correct horse battery")
        idle, active = [
            Peer("user", session=(await c.sign_in("ann", "correct horse battery")).session) for _ in range(2)
        ]
        limit = now[0] + user_handlers.SESSION_LIFETIME
        async with aclosing(c.api.events(EventsRequest(snapshot=True), active)) as events:
            await anext(events)
            while now[0] + user_handlers.IDLE_TIMEOUT - 60 < limit:
                now[0] += user_handlers.IDLE_TIMEOUT - 60
                await c.api.renew_session(Empty(), active)
            await c.create(active, service=service())
            while (await anext(events)).kind != "service":
                pass  # renewing did not cut the stream
        with pytest.raises(PermissionDenied, match="sign in"):
            await c.api.renew_session(Empty(), idle)
        now[0] = limit
        with pytest.raises(PermissionDenied, match="sign in"):
            await c.api.info(Empty(), active)

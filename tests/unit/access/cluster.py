"""A manager for the access test: its real listeners, CA, Engine API and web UI on loopback, with TLS.

The store is in memory and the agent is scripted. Once the sample objects exist, no reconciler or worker runs, so every
change of the store comes from the request under test."""

import asyncio
import json
import socket
import ssl
import time
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass, replace
from unittest.mock import Mock

import aiohttp
from aiohttp.test_utils import RawTestServer

import engine_api.main
import web.main
from manager.auth.rbac import session_digest
from manager.keys.ca import Authority
from manager.keys.lock import Vault
from manager.leader import leadership
from manager.main import Manager
from manager.startup import bootstrap
from manager.startup.locked import inner_socket
from manager.store import Put
from manager.users import passwords
from pyswarm import api, objects, specs
from pyswarm.api import methods
from pyswarm.errors import Conflict, NotFound
from pyswarm.host.nodeconfig import NodeConfig, Ports
from pyswarm.objects import Grant, NodeState, NodeStatus, TaskState, TaskStatus, kind_of
from pyswarm.plumbing.clock import RandomIds, SystemClock
from pyswarm.plumbing.concurrency import end
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note
from pyswarm.status.risks import RiskCode, new_risk, risk_id
from pyswarm.transport import pki
from pyswarm.transport.rpc import TLS, Stub, channel
from tests.lane import free_port
from tests.memory_store import MemoryStore

USERS = {
    "viewer": Grant(role="viewer"),
    "owner": Grant(role="operator", stack="shop"),
    "deployer": Grant(role="deployer", stack="shop"),
    "neighbour": Grant(role="operator", stack="blog"),
    "operator": Grant(role="operator"),
    "admin": Grant(role="admin"),
    "visitor": None,
}
NODE, WORKER = "m" * 25, "w" * 25
SHOP = {specs.STACK_LABEL: "shop"}
REGISTRATION = api.SessionRequest(description=objects.NodeDescription(hostname="spare"), addr="127.0.0.3")
IMAGE = "localhost/web@sha256:" + "0" * 64
PASSWORD = "a password of some length"
SECRET, VARIABLE = "content-of-the-secret", "value-of-the-variable"
AGENT_READS = {
    "volume.ls": [
        {"Name": "shop_spare", "Driver": "local", "Mountpoint": "", "Labels": SHOP, "Tasks": [], "Size": 1}
    ],
    "volume.copies": [],
    "image.ls": [],
    "image.identify": {},
    "volume.measure": 1,
    "volume.room": 1 << 30,
    "image.inspect": {
        "Id": "sha256:" + "1" * 64,
        "Config": {"Cmd": ["sh"]},
        "RepoTags": [],
        "RepoDigests": [],
        "Size": 1,
        "Created": "",
    },
    "task.sizes": {},
    "task.stats-of": {},
}
OLD_IMAGE = "removed-service:1"
LOOK_UPS = {*AGENT_READS, "image.resolve", "image.locate", "logs"}
"""The commands that a route may send before it is refused, because they only read."""


def service(name="shop_web", replicas=1, **container):
    task = specs.TaskSpec(container=specs.ContainerSpec(image=IMAGE, **container))
    return specs.ServiceSpec(name=name, labels=SHOP, task=task, mode=specs.ServiceMode(replicas=replicas))


def shop(greeting):
    """Return a deploy of the stack that the requests are aimed at."""
    routes = (specs.Route(host="shop.test", port=80),)
    return api.DeployRequest(
        stack="shop",
        services=(replace(service(env=(f"GREETING={greeting}",)), domains=routes),),
        networks=(specs.NetworkSpec(name="shop_net", labels=SHOP, attachable=True),),
        volumes=(specs.VolumeSpec(name="shop_spare", labels=SHOP),),
        secrets=(specs.SecretSpec(name="shop_secret", labels=SHOP, data=SECRET.encode()),),
        configs=(specs.ConfigSpec(name="shop_config", labels=SHOP, data=b"x"),),
        resolve_image="never",
        release=api.Release(notes=(lasting_note(NoteCode.SETTING_IGNORED, "a note about shop"),)),
    )


def stopped_stack(stack, host):
    """Return a deploy of one service without tasks."""
    spec, labels = service(f"{stack}_web", replicas=0), {specs.STACK_LABEL: stack}
    network = specs.NetworkSpec(name=f"{stack}_net", labels=labels)
    task = replace(spec.task, networks=(specs.NetworkAttachmentSpec(target=network.name),))
    spec = replace(spec, labels=labels, task=task, domains=(specs.Route(host=host, port=80),))
    return api.DeployRequest(stack=stack, services=(spec,), networks=(network,), resolve_image="never")


def preview_request(stack, name):
    return api.PreviewRequest(
        stack=stack, name=name, settings=objects.PreviewSettings(domain=f"try-{stack}.test")
    )


def preview_deploy(stack, name):
    deploy = stopped_stack(f"{stack}--{name}", f"{name}-{stack}.try-{stack}.test")
    return replace(deploy, preview=preview_request(stack, name))


LOOKALIKE = stopped_stack("shop--x", "x.shop.test")
"""An ordinary stack that is only named like a preview of `shop`."""


@dataclass
class Caller:
    name: str
    api: Stub
    join: Stub
    engine: aiohttp.ClientSession
    ui: aiohttp.ClientSession


class Cluster:
    """`values` holds what the table's `$names` stand for."""

    users = USERS
    render = staticmethod(repr)
    """Turns the reply to an RPC into the answer's text."""

    def __init__(self, directory, monkeypatch):
        self._directory, self._monkeypatch = directory, monkeypatch
        self._stack = AsyncExitStack()
        self._store, self._restored = MemoryStore(), 0
        self.callers, self.apps, self.values, self._demands = {}, {}, {}, []

    async def __aenter__(self):
        async with self._stack, asyncio.timeout(120):
            await self._start_manager()
            async with self._leading():
                await self._start_http_servers()
                self._connect_callers()
                await self._create_objects()
            self._monkeypatch.setattr(leadership, "all_reconcilers", lambda *_: ())
            await self._stack.enter_async_context(self._leading())
            await self._controller.submit(self._add_records)
            self._sample = self.objects()
            self.values["started"] = time.time()
            self._note_values()
            self._report_usage(self.values["task"])
            self._stack = self._stack.pop_all()
        return self

    async def __aexit__(self, *_):
        await self._stack.aclose()

    def objects(self):
        """Return the store's objects, without the metadata that `restore` changes."""
        return {
            (kind_of(obj), obj.id): replace(obj, meta=objects.Meta())
            for obj in self._controller.state.view.objects()
        }

    def forget_effects(self):
        self._revision = self._controller.state.revision
        self._demands.clear()

    def store_written(self):
        return self._controller.state.revision != self._revision

    def list_demands(self):
        """Return what the agent was asked for, except look-ups."""
        return set(self._demands) - LOOK_UPS

    def agent_reached(self):
        return bool(self.list_demands())

    async def restore(self):
        """Undo the changes of the last request."""

        def undo(tx):
            current = self.objects()
            for key in current.keys() - self._sample.keys():
                tx.delete(tx.view.get(*key))
            for key, obj in self._sample.items():
                if key not in current:
                    tx.put(obj)
                elif current[key] != obj:
                    tx.put(replace(obj, meta=tx.view.get(*key).meta))

        if self._restored != self._controller.state.revision:
            await self._controller.submit(undo)
            self._restored = self._controller.state.revision
            self._note_values()
        self.forget_effects()

    def _note_values(self):
        view = self._controller.state.view
        named = {
            "service": view.service_named("shop_web"),
            "volume": view.by_name(objects.Volume, "shop_spare"),
            "secret": next(s for s in view.all(objects.Secret) if s.spec.name.startswith("shop_secret")),
            "config": next(c for c in view.all(objects.Config) if c.spec.name.startswith("shop_config")),
            "network": view.by_name(objects.Network, "shop_net"),
            "task": next(task for task in view.tasks() if task.service_name == "shop_web"),
            "node": view.node(NODE),
            "worker": view.node(WORKER),
            "cluster": view.cluster,
        }
        for name, obj in named.items():
            self.values |= {name: obj.id, f"{name}_version": obj.meta.version}
        self.values |= {"secret_name": named["secret"].spec.name, "config_name": named["config"].spec.name}
        pause = new_risk(RiskCode.REBOOT_PAUSES_SERVICES, "", node=NODE, services="shop_box, shop_web")
        self.values["reboot_risk"] = risk_id(pause)
        risks = (
            new_risk(code, "", user="guest") for code in (RiskCode.CREDENTIALS_END, RiskCode.SECRETS_KNOWN)
        )
        self.values["guest_risks"] = "&".join(f"accepted={risk_id(risk)}" for risk in risks)

    # ------------------------------------------------------------------------------ servers

    def _run(self, coroutine, stack=None):
        (stack or self._stack).push_async_callback(end, asyncio.create_task(coroutine))

    async def _start_manager(self):
        patch, clock = self._monkeypatch.setattr, SystemClock()
        patch(passwords, "COST", 2)
        patch(leadership, "GcTuner", Mock())
        patch(leadership.RoleManager, "run", lambda _: asyncio.Event().wait())
        patch(leadership, "workers", self._no_workers)
        config = self._config = NodeConfig(
            node_id=NODE,
            cluster_id="c" * 25,
            role="manager",
            listen_addr="127.0.0.1",
            ports=Ports(join=free_port(), api=free_port(), etcd_client=free_port(), etcd_peer=free_port()),
            state_dir=str(self._directory / "state"),
            run_dir=str(self._directory / "run"),
        )
        config.run.mkdir()
        record = bootstrap.prepare(
            config, specs.ClusterSpec(), specs.NodeSpec(role="manager"), clock, RandomIds()
        )
        vault = Vault(config.state, config.run)
        self._sealer = vault.load()
        self._authority, self._record = Authority(self._sealer, clock), record
        self._worker = objects.Node(id=WORKER, spec=specs.NodeSpec(name="spare"))
        first = [self._prepared(obj) for obj in bootstrap.first_records(config.state, self._sealer)]
        await self._store.commit([Put(obj) for obj in (*first, self._worker)])
        self._manager = Manager(config, vault, self._sealer)
        self._stack.push_async_callback(self._manager._store.close)
        for server in self._manager._servers(inner_socket(config)):
            await server.start()
            self._stack.push_async_callback(server.stop, 0)
        self.values |= {"csr": pki.create_request(pki.new_key()).decode()}
        self.values["join_token"] = Authority.tokens(record)[0]
        self.values["wrong_token"] = pki.join_token(record.root_ca.cert, pki.new_token_secret())

    def _prepared(self, obj):
        if isinstance(obj, objects.Node):
            return replace(obj, status=NodeStatus(state=NodeState.READY, addr="127.0.0.1"))
        if not isinstance(obj, objects.Cluster):
            return obj
        password, ends = self._sealer.seal(passwords.digest(PASSWORD)), time.time() + 3600
        users = (
            objects.User(
                id=f"{name}-id",
                name=name,
                grants=(grant,) if grant else (),
                password=password,
                sessions=(objects.SignedIn(digest=session_digest(name), ends=ends, limit=ends),),
            )
            for name, grant in {**self.users, "guest": Grant()}.items()
        )
        return replace(obj, users=tuple(users))

    def _no_workers(self, parts, writers, predecessor_id):
        self._controller, self._dispatcher, self._parts = parts.controller, parts.dispatcher, parts
        return {"agent": lambda: self._play_agent(parts.dispatcher.broker)}

    @asynccontextmanager
    async def _leading(self):
        context = replace(self._manager._context(), store=self._store)
        async with self._store.campaign("manager", 3600) as term, AsyncExitStack() as stack:
            self._run(leadership.lead(context, term), stack)
            await until(lambda: context.proxies["Control"]._handler)
            yield

    async def _start_http_servers(self):
        control = f"unix:{inner_socket(self._config)}"
        engine, ui = socket.create_server(("127.0.0.1", 0)), socket.create_server(("127.0.0.1", 0))
        self._ports = {"engine": engine.getsockname()[1], "ui": ui.getsockname()[1]}
        for name, module in ("engine", engine_api.main), ("ui", web.main):
            self._monkeypatch.setattr(module, "serving", self._noting_app(name, module.serving))
        self._stack.callback(engine.close)
        self._run(self._serve_engine(control, engine))
        self._monkeypatch.setattr(web.main, "until_terminated", lambda work: work)  # leaves SIGTERM alone
        self._run(web.main.serve(self._config, control, ui))
        await until(lambda: len(self.apps) == 2)
        outside = await self._stack.enter_async_context(RawTestServer(_git_and_notification_server))
        self.values["outside"] = f"127.0.0.1:{outside.port}"

    async def _serve_engine(self, control, listening):
        async with engine_api.main.Client(control) as client:
            backend = engine_api.main.Backend(client, self._config, SystemClock())
            await engine_api.main.Server(backend, {"far": listening}).run()

    def _noting_app(self, name, serving):
        async def noting(argument):
            runner = await serving(argument)
            self.apps[name] = runner.app
            return runner

        return noting

    async def _play_agent(self, broker):
        async with asyncio.TaskGroup() as group:
            async for demand in broker.listen(NODE):
                self._demands.append(
                    demand.command.verb if demand.command else "logs" if demand.logs else "exec"
                )
                group.create_task(_answer(broker, demand, self._answers(demand)))

    def _answers(self, demand):
        if demand.logs:
            for task in demand.logs.tasks:
                yield api.AnswerMessage(log=api.LogMessage(task_id=task, nanos=1, data=b"a line of shop\n"))
        elif demand.command and demand.command.verb in AGENT_READS:
            result = json.dumps(AGENT_READS[demand.command.verb])
            yield api.AnswerMessage(reply=api.NodeReply(kind="result", text=result))
        else:
            yield api.AnswerMessage(reply=api.NodeReply.of_error(Conflict("the agent is scripted")))

    # ------------------------------------------------------------------------------ callers

    def _connect_callers(self):
        for name in self.users:
            key = pki.new_key()
            cert = self._authority.sign_user(self._record, f"{name}-id", pki.create_request(key).decode())
            self._connect(name, cert.encode(), key)
        pair = self._authority.issue_node(self._record, self._worker)
        self._connect("worker", pair.cert, pair.key)
        self._connect("nobody", b"", b"")

    def _connect(self, name, cert, key):
        """A user has a context's certificate, except in the web UI, where a user has only a session."""
        ca, ports = self._config.cert("ca.pem"), self._config.ports
        stubs = [
            Stub(channel(f"127.0.0.1:{port}", tls=TLS(ca, cert, key)), 60) for port in (ports.api, ports.join)
        ]
        context = ssl.create_default_context(cadata=ca.decode())
        if cert:
            (self._directory / name).write_bytes(key + cert)
            context.load_cert_chain(self._directory / name)
        engine, ui = (f"https://127.0.0.1:{port}" for port in self._ports.values())
        headers = {"Origin": ui}
        if name in self.users:
            headers["Cookie"] = f"__Host-pyswarm-{self._ports['ui']}={name}"
        sessions = [
            aiohttp.ClientSession(
                url,
                connector=aiohttp.TCPConnector(ssl=context),
                headers=sent,
                cookie_jar=aiohttp.DummyCookieJar(),
            )
            for url, sent in ((engine, {}), (ui, headers))
        ]
        for connection in (*stubs, *sessions):
            self._stack.push_async_callback(connection.close)
        self.callers[name] = Caller(name, *stubs, *sessions)

    # ------------------------------------------------------------------------------ sample objects

    async def _create_objects(self):
        admin, view = self.callers["admin"], self._controller.state.view
        await self._deploy_shop()
        variables = api.ChangeVariablesRequest(stack="shop", values={"shop_key": VARIABLE})
        await admin.api.unary(methods.CHANGE_VARIABLES, variables)
        await self._create_preview("shop", "login", {"shop_key": VARIABLE})
        await admin.api.unary(methods.DEPLOY, LOOKALIKE)
        await self._controller.submit(finish_revisions)
        for name in "shop_box", "shop_idle":  # standalone containers are in no stack, whatever their labels
            body = {"Image": IMAGE, "Labels": SHOP, "HostConfig": {"NetworkMode": "bridge"}}
            async with admin.engine.post(f"/containers/create?name={name}", json=body) as response:
                assert response.status == 201, await response.text()
        starting = asyncio.create_task(admin.engine.post("/containers/shop_box/start"))
        wanted = {"shop_web", "shop_box"}
        await until(lambda: {task.service_name for task in view.tasks() if task.node_id} >= wanted)
        await end(starting)
        await self._controller.submit(run_tasks)
        (task,) = (task for task in view.tasks() if task.service_name == "shop_web")
        async with admin.engine.post(f"/containers/{task.id}/exec", json={"Cmd": ["true"]}) as response:
            self.values["exec"] = (await response.json())["Id"]

    async def _deploy_shop(self):
        for greeting in "hello", "hi":
            await self.callers["admin"].api.unary(methods.DEPLOY, shop(greeting))
            await self._controller.submit(finish_revisions)

    async def _create_preview(self, stack, name, variables):
        admin = self.callers["admin"].api
        await admin.unary(methods.OPEN_PREVIEW, preview_request(stack, name))
        await admin.unary(methods.DEPLOY, preview_deploy(stack, name))
        for owner in f"{stack}--{name}", f"{stack}:previews":
            await admin.unary(
                methods.CHANGE_VARIABLES, api.ChangeVariablesRequest(stack=owner, values=variables)
            )

    def _report_usage(self, task_id):
        task, previous = self._controller.state.view.get(objects.Task, task_id), None
        for age in 2, 1:
            sample = objects.ContainerStats(task_id=task.id, timestamp=time.time() - age)
            self._dispatcher.usage_history.record(task, previous, sample)
            self._dispatcher.stats[task.id] = previous = sample

    def _add_records(self, tx):
        seal, url = self._sealer.seal, f"http://{self.values['outside']}"
        settings = objects.GitSettings(url=f"{url}/app.git", follow=True)
        tx.put(objects.GitSource(id="shop", settings=settings, inputs=seal(b""), webhook_key=seal(b"key")))
        tx.put(objects.Channel(id="pager", url=seal(url.encode()), heartbeat=60.0))
        # One event of the stack, and one that every user sees.
        tx.put(objects.Network(id="l" * 25, spec=specs.NetworkSpec(name="shop_late", labels=SHOP)))
        worker = tx.view.node(WORKER)
        tx.put(replace(worker, spec=replace(worker.spec, availability="pause")))
        tx.put(objects.Certificate(id="shop.test"))
        tx.put(replace(tx.view.cluster, image_backups=(objects.ImageBackup(reference=OLD_IMAGE),)))
        tx.put(replace(tx.view.by_name(objects.Volume, "shop_spare"), node_id=NODE))


def finish_revisions(tx):
    for revision in list(tx.view.all(objects.StackRevision)):
        tx.put(replace(revision, state="succeeded"))


def run_tasks(tx):
    for task in list(tx.view.tasks()):
        if task.desired_state > TaskState.RUNNING:
            tx.delete(task)
        else:
            tx.put(
                replace(
                    task,
                    status=TaskStatus(state=TaskState.RUNNING, container_id=task.id),
                    desired_state=TaskState.RUNNING,
                )
            )


async def _git_and_notification_server(request):
    """Accept notifications, and have no repository."""
    return aiohttp.web.Response(status=404 if ".git" in request.path else 200)


async def _answer(broker, demand, answers):
    async def messages():
        yield api.AnswerMessage(demand_id=demand.id)
        for answer in answers:
            yield answer

    with suppress(NotFound):  # the caller has left
        async with aclosing(broker.answer(NODE, messages())) as inputs:
            async for _ in inputs:
                pass


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 (no event announces these changes)
            await asyncio.sleep(0.002)

"""The access test's cluster with a marked value in every place that takes one, and the real CLI for each user.

A marked value is `marked-PLACE`. `shop` is deployed twice from a Compose project, whose files have then changed again.
`mill` is deployed from git, and fails."""

import asyncio
import base64
import dataclasses
import json
import logging
import re
import time
import zlib
from collections.abc import Mapping
from compression import zstd
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from functools import cache
from itertools import count
from pathlib import Path
from urllib.parse import unquote

from click.testing import CliRunner

from manager.data.restore_points.recording import describe_volume, record_restore_point
from manager.leader.workers import workers
from manager.releases import supervisor
from pyswarm import api, objects, specs
from pyswarm.api import methods
from pyswarm.contexts import context_store
from pyswarm.objects import Task, TaskState, TaskStatus
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason, with_error
from pyswarm.transport.rpc import Stub
from tests import git_server, inbox, sops_files
from tests.unit.access.cluster import AGENT_READS, IMAGE, SHOP, Cluster, finish_revisions, until
from tests.unit.cli_manager import Program

SOURCES = ("dotenv", "shell", "stored", "generated", "sops")
"""The kinds of variables. Each is interpolated wherever the project has `$ALL`."""
VALUES = frozenset({*SOURCES, "envfile", "written", "config", "buildarg"})
SECRETS = frozenset({"secret"})
CREDENTIALS = frozenset({"buildsecret", "registry", "git", "dns", "backup", "sso", "channel", "password"})
SETTING = "setting"
"""A generated value in an image, a mount and a route. Operators need these whole, except in plans."""

_PROJECT = f"""
name: shop
x-pyswarm: {{generate: [GENERATED, {{name: SETTING, alphabet: lowercase}}], maintenance_page: config}}
services:
  web:
    image: {IMAGE}
    entrypoint: [app, $ALL]
    command: [$ALL, marked-written]
    environment: {{COLOUR: $ALL, SIZE: marked-written}}
    env_file: web.env
    hostname: $ALL
    domainname: $ALL
    user: $ALL
    working_dir: /$ALL
    extra_hosts: [$ALL=127.0.0.1]
    sysctls: {{net.ipv4.tcp_fastopen_key: $ALL}}
    labels: {{colour: $ALL}}
    annotations: {{colour: $ALL}}
    healthcheck: {{test: check $ALL}}
    logging: {{options: {{tag: $ALL}}}}
    post_start: [&hook {{command: hook $ALL, environment: {{A: $ALL}}, user: $ALL, working_dir: /$ALL}}]
    pre_start: [*hook]
    networks: {{net: {{driver_opts: {{colour: $ALL}}}}}}
    secrets: [secret]
    configs: [config]
    deploy: {{labels: {{colour: $ALL}}}}
    x-pyswarm:
      domains:
        - {{host: shop.test, port: 80, check: /?$ALL, request_headers: {{A: $ALL}}, response_headers: {{A: $ALL}}}}
        - {{host: old.shop.test, redirect: "https://shop.test/$ALL"}}
        - {{host: $SETTING.shop.test, path: /$SETTING/$VERSION, port: 80}}
  worker:
    image: {IMAGE.replace("@", ":$SETTING@")}
    tmpfs: /$SETTING/$VERSION
    build: {{args: {{COLOUR: marked-buildarg}}, secrets: [token]}}
    environment: {{COLOUR: $ALL}}
    secrets: [secret]
    volumes: [{{type: volume, source: data, target: /data, volume: {{labels: {{colour: $ALL}}}}}}]
networks:
  net: {{attachable: true, labels: {{colour: $ALL}}}}
volumes:
  data:
    labels: {{colour: $ALL}}
    x-pyswarm:
      before: hook $ALL
      after: hook $ALL
      backup: {{to: "rest:http://ann:$ALL@127.0.0.1:1/", secret: backup}}
secrets:
  secret: {{file: secret.txt, labels: {{colour: $ALL}}}}
  token: {{environment: TOKEN}}
configs:
  config: {{content: marked-config $ALL, labels: {{colour: $ALL}}}}
"""
_numbers = count(10)
PROJECT = re.sub(
    r"\$ALL", lambda _: f"$DOTENV.$SHELL_VALUE.$STORED.$GENERATED.$PASSWORD.n{next(_numbers)}", _PROJECT
)
"""No two attributes have the same text, so that masking one does not protect another."""
MILL = f"""
services:
  web:
    image: "{IMAGE}"
    environment: [COLOUR=$STORED]
    x-pyswarm: {{pre_deploy: migrate $STORED, scrub: clean $STORED}}
"""


def list_texts(value):
    """Yield every text and byte string in a message, also those that its `repr` leaves out, and their fields."""
    for field in dataclasses.fields(value):
        content = getattr(value, field.name)
        parts = content if isinstance(content, tuple) else (content,)
        for part in (*content, *content.values()) if isinstance(content, Mapping) else parts:
            if dataclasses.is_dataclass(part):
                yield from list_texts(part)
            elif isinstance(part, str | bytes):
                yield type(value), field.name, part


@cache
def decode(data):
    """Return a text together with whatever is compressed, URL-escaped or in base64 in it."""
    if isinstance(data, bytes):
        for decompress in zlib.decompress, zstd.ZstdDecompressor().decompress:
            with suppress(zlib.error, zstd.ZstdError):
                data += decompress(data)
        data = data.decode("latin-1")
    inner = []
    for word in set(re.findall(r"[A-Za-z0-9+/_-]{12,}", data)):
        with suppress(ValueError):
            inner.append(decode(base64.b64decode(word.replace("-", "+").replace("_", "/") + "==")))
    return "\n".join([unquote(data), *inner])


class ValuedCluster(Cluster):
    def __init__(self, directory, monkeypatch):
        super().__init__(directory, monkeypatch)
        self.requests, self.outputs = [], []
        """The unary requests that made the sample objects, and the output of the commands that did."""
        self.log = []
        """The log of the manager, the Engine API and the web UI, at the debug level."""
        self._record_log()
        self._unmarked = {"opensesame": "sops"}
        """The values that the test cannot choose."""
        self._project = directory / "project"
        self._project.mkdir()
        monkeypatch.chdir(self._project)
        for name in "HOME", "PYSWARM_CONFIG", "DOCKER_CONFIG":
            monkeypatch.setenv(name, str(directory / "home"))
        monkeypatch.setenv("SOPS_AGE_KEY", sops_files.KEY)
        monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))
        monkeypatch.setattr(supervisor, "PERIOD", 0.02)
        monkeypatch.setattr("pyswarm.operations.maintenance.CONFIRM_TIMEOUT", 0.0)  # no proxy runs

    def _record_log(self):
        handler = logging.Handler()
        handler.emit = lambda record: self.log.append(handler.format(record))
        for logger in map(logging.getLogger, ("manager", "engine_api", "web", "pyswarm")):
            self._stack.callback(logger.setLevel, logger.level)
            self._stack.callback(logger.removeHandler, handler)
            logger.setLevel(logging.DEBUG)
            logger.addHandler(handler)

    @staticmethod
    def render(reply):
        messages = reply if isinstance(reply, list) else [reply]
        texts = {text for message in messages for _, _, text in list_texts(message)}
        return "\n".join(decode(text) if isinstance(text, bytes) else text for text in texts)

    def find_places(self, text):
        """Return the places whose marked values are in a text."""
        text = decode(text)
        unmarked = (place for value, place in self._unmarked.items() if value.lower() in text.lower())
        return {*re.findall(r"marked-([a-z]+)", text), *unmarked}

    async def run(self, user, line, input=""):
        """Run a `pyswarm` command in the project's directory."""
        nowhere = str(self._directory / "no-node")
        options = ["--context", user, "--state-dir", nowhere, "--run-dir", nowhere]
        return await asyncio.to_thread(CliRunner().invoke, Program("pyswarm"), options + line.split(), input)

    async def _administer(self, line, input=""):
        result = await self.run("admin", line, input)
        assert result.exit_code == 0, f"{line}: {result.output}"
        self.outputs.append(result.output)

    def _connect(self, name, cert, key):
        super()._connect(name, cert, key)
        if name in self.users:
            context = context_store.Context(name, f"tcp://127.0.0.1:{self._config.ports.api}")
            context_store.create(context_store.Stored(context, self._config.cert("ca.pem"), cert, key))

    # ------------------------------------------------------------------------------ sample objects

    async def _create_objects(self):
        unary = Stub.unary

        def recording(stub, method, request, *args, **kwargs):
            self.requests.append(request)
            return unary(stub, method, request, *args, **kwargs)

        with self._monkeypatch.context() as patch:
            patch.setattr(Stub, "unary", recording)
            await super()._create_objects()
            await self._administer("user create ann --role viewer --password-stdin", "marked-password, long")
            for name in "dns", "backup", "sso":
                await self._administer(f"secret create {name} -", f"TOKEN=marked-{name}")
            await self._fail_from_git()

    async def _deploy_shop(self):
        admin = self.callers["admin"].api
        login = {"auth": base64.b64encode(b"ann:marked-registry").decode()}
        (self._directory / "home/config.json").write_text(json.dumps({"auths": {"localhost": login}}))
        for version in 1, 2:
            await self._write_project(version)
            await self._administer("deploy -d -y --no-build --with-registry-auth --resolve-image never")
            await self._controller.submit(finish_revisions)
        await self._write_project(3)
        stored = await admin.unary(methods.VARIABLES, api.VariablesRequest(stack="shop", reveal=True))
        self._unmarked |= {stored.values["GENERATED"]: "generated", stored.values["SETTING"]: SETTING}
        volume = specs.VolumeSpec(
            name="shop_spare",
            labels=SHOP,
            driver=specs.Driver(
                name="local",
                options={"o": "password=marked-written", "type": "cifs", "device": "//localhost/a"},
            ),
        )
        await admin.unary(methods.CREATE, api.CreateRequest(spec=api.SpecBox(volume=volume)))

    async def _write_project(self, version):
        files = {
            "compose.yml": PROJECT,
            "Dockerfile": "FROM scratch",
            ".env": f"DOTENV=marked-dotenv{version}\nTOKEN=marked-buildsecret{version}\nVERSION={version}\n",
            "sops.env": sops_files.ENCRYPTED["app.env"],
            "web.env": f"SHAPE=marked-envfile{version}",
            "secret.txt": f"marked-secret{version}",
        }
        for name, text in files.items():
            (self._project / name).write_text(text)
        self._monkeypatch.setenv("COMPOSE_ENV_FILES", ".env,sops.env")
        self._monkeypatch.setenv("SHELL_VALUE", f"marked-shell{version}")
        await self._administer(f"stack env set shop STORED=marked-stored{version}")

    async def _fail_from_git(self):
        """Let a deploy's `pre_deploy` command print its values and fail, and wait for the notification."""
        repository = self._stack.enter_context(git_server.serving(self._directory / "mill"))
        repository.login = "ann:marked-git"
        repository.push("First", {"compose.yml": MILL})
        self.inbox = self._stack.enter_context(inbox.webhook())
        await self._administer(f"notification add chat {self.inbox.url.replace('private', 'marked-channel')}")
        await self._administer("secret create git -", repository.login)
        await self._administer("stack env set mill STORED=marked-stored")
        async with AsyncExitStack() as running:
            every = workers(self._parts, {})
            for name in "releases", "git", "notifications", "notification delivery":
                self._run(every[name](), running)
            await self._administer(
                f"deploy -d -p mill --git {repository.url} --git-secret git --follow --with-registry-auth"
            )
            await until(lambda: self._find_task("mill"))
            await self._controller.submit(lambda tx: tx.put(_failed(self._find_task("mill"))))
            await until(lambda: any("mill" in title for title in self.inbox.titles))

    def _find_task(self, prefix):
        tasks = self._controller.state.view.tasks()
        return next((task for task in tasks if task.service_name.startswith(prefix) and task.node_id), None)

    def _add_records(self, tx):
        super()._add_records(tx)
        tx.put(_failed(self._find_task("shop_worker")))
        shop = tx.view.stack(
            "shop"
        )  # variables without an author would limit a deploy to an operator's rights
        tx.put(replace(shop.repository, authors=shop.variables.authors))
        data = tx.view.by_name(objects.Volume, "shop_data")
        saved = replace(describe_volume(data, tx.now, snapshot="5" * 8), destination=data.spec.backup.to)
        record_restore_point(tx.view, tx.put, "shop", "backup", [saved], now=tx.now)
        outside = f"http://{self.values['outside']}"
        settings = replace(
            tx.view.settings,
            dns=specs.DnsSettings(provider="powerdns", secret="dns", zones=("test",), certificates_only=True),
            sso=specs.SsoSettings(
                provider=specs.SsoProvider(issuer=outside, client_id="a", secret="sso", allow_http=True)
            ),
        )
        tx.put(replace(tx.view.cluster, spec=settings))

    # ------------------------------------------------------------------------------ the agent

    def _answers(self, demand):
        """Answer for containers that print all that they were given."""
        view = self._controller.state.view
        if demand.logs:
            for task in filter(None, (view.get(Task, id) for id in demand.logs.tasks)):
                container = task.spec.container
                secrets = (view.get(objects.Secret, file.source_id) for file in container.secrets)
                lines = [
                    text.encode()
                    for text in (*container.env, *(container.args or ()))
                    if "marked-written" not in text
                ]
                lines += re.findall(rb"marked-dotenv\d", b" ".join(lines))  # also without the text around it
                lines += (self._sealer.open(secret.spec.data) for secret in secrets)
                for number, line in enumerate(lines, int(task.meta.created_at * 1e9)):
                    message = api.LogMessage(task_id=task.id, nanos=number, data=b"got %s\n" % line)
                    yield api.AnswerMessage(log=message)
        elif demand.command and (result := self._result(demand.command)):
            yield api.AnswerMessage(reply=api.NodeReply(kind="result", text=json.dumps(result)))
        else:
            yield from super()._answers(demand)

    def _result(self, command):
        view = self._controller.state.view
        match command.verb:
            case "task.top":
                container = view.get(Task, json.loads(command.args)["task"]).spec.container
                line = " ".join((*(container.command or ()), *(container.args or ())))
                return {"titles": ["PID", "CMD"], "rows": [["1", line]]}
            case "image.inspect" if "@" not in command.args:  # an image that only `shop` may run
                config = {"Env": ["COLOUR=marked-buildarg"], "Labels": {"pyswarm.visible-to": "shop"}}
                return AGENT_READS["image.inspect"] | {"Config": config}
            case "image.history":
                step = {"Id": "a", "Created": 1, "Size": 1, "Comment": "", "Tags": [IMAGE]}
                return [step | {"CreatedBy": "RUN |1 COLOUR=marked-buildarg make"}]
            case "volume.ls":
                spec = view.by_name(objects.Volume, "shop_spare").spec
                return [row | {"Options": dict(spec.driver.options)} for row in AGENT_READS["volume.ls"]]
        return None


def _failed(task):
    now = time.time()
    status = TaskStatus(
        state=TaskState.FAILED, timestamp=now, started_at=now, exit_code=3, container_id=task.id
    )
    return replace(task, status=with_error(status, reason(Code.EXITED, exit_code=3), now))

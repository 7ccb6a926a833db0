"""The three applications: how the team changes each project, and how visitors use it."""

import asyncio
import copy
import itertools
import json
import time
import xmlrpc.client
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from xml.parsers.expat import ExpatError

import aiohttp
import yaml

from tests.e2e.example_stacks import STACKS
from tests.routines import registry
from tests.routines.laptop import Laptop
from tests.routines.ledger import Ledger, Span
from tests.routines.visitors import PATIENCE, Browser, VisitFailed, Visitor

_PROJECTS = Path(__file__).with_name("projects")
_FIRST_START = 300
"""Seconds after which a database's first start counts as hung."""


class App(ABC):
    """A project on the laptop. Each has a service `db` with the volume `data`."""

    name: str
    source: Path
    images: tuple[str, ...]
    published_port: int
    web = "web"
    web_port = 8000
    own_services: tuple[str, ...]
    """The services that run the app's own code, and so restart for a new version or setting."""
    pages_need: tuple[str, ...] = ()
    records_need: tuple[str, ...]
    """The services with data that a page, or a write, needs."""
    pause = 0.25
    log_text: str
    one_off: tuple[str, str]
    """A command for `stack run`, and a part of its output."""
    broken_release: Mapping[str, str]
    """Files with which the app exits at its start, after printing `oops`."""

    def __init__(self, laptop: Laptop, browser: Browser, directory: Path) -> None:
        self._laptop, self._browser, self.directory = laptop, browser, directory
        self.url = f"http://{self.name}.test:{self.published_port}"
        self.acknowledged: dict[str, float] = {}
        """The time at which the app acknowledged each record."""
        self.visitors: list[Visitor] = []
        self._visiting: list[asyncio.Task[None]] = []
        self._record_numbers = itertools.count(1)
        self._versions = itertools.count(2)

    # ------------------------------------------------------------------------------ the team

    def compose_file(self) -> dict:
        return yaml.safe_load(self._laptop.read(self.directory / "compose.yml"))

    @contextmanager
    def editing(self) -> Iterator[dict]:
        """Yield the Compose file's content, and save it afterwards."""
        content = self.compose_file()
        yield content
        self.write("compose.yml", yaml.safe_dump(content, sort_keys=False))

    def write(self, name: str, text: str) -> None:
        self._laptop.write(self.directory / name, text)

    def remove_health_checks(self) -> None:
        """Make the project like the many that have no health check. None of the images has one."""
        with self.editing() as file:
            for service in file["services"].values():
                service.pop("healthcheck", None)
                dependencies = service.get("depends_on")
                if isinstance(dependencies, dict):
                    for dependency in dependencies.values():
                        if dependency["condition"] == "service_healthy":
                            dependency["condition"] = "service_started"

    def next_version(self) -> str:
        return str(next(self._versions))

    def prepare_release(self, *, broken: bool = False) -> str:
        """Put a new version into the project, and return its number."""
        return self.prepare_release_with(self.broken_release if broken else {})

    def prepare_release_with(self, files: Mapping[str, str]) -> str:
        """Put a new version with these changed files into the project, and return its number."""
        version = self.next_version()
        with self.editing() as file:
            name = file["services"][self.web]["image"].partition(":")[0]
            file["services"][self.web]["image"] = f"{name}:{version}"
        registry.push_release(name, version, {"app/VERSION": version, **files})
        return version

    # ------------------------------------------------------------------------------ the visitors

    async def install(self) -> None:
        """Do what the app asks of its owner after the first deploy."""
        return

    async def open_to_visitors(self, reader: type[Visitor] = Visitor) -> None:
        self.visitors = [
            reader("pages", self.read_page, self.pages_need, self.pause),
            Visitor("writes", self.change_records, self.records_need, 2 * self.pause),
        ]
        self._visiting = [asyncio.create_task(visitor.run()) for visitor in self.visitors]

    async def close_to_visitors(self) -> None:
        self.visitors = []
        while self._visiting:
            task = self._visiting.pop()
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    async def add_record(self) -> str:
        record = f"record-{next(self._record_numbers)}"
        await self.store(record)
        self.acknowledged[record] = time.time()
        return record

    async def change_records(self) -> None:
        await self.add_record()

    async def about(self) -> dict:
        """Return the running app's `version` and `greeting`."""
        return json.loads(await self._fetch("/"))

    async def read_page(self) -> None:
        await self.about()

    @abstractmethod
    async def stored_records(self) -> set[str]: ...

    @abstractmethod
    async def store(self, record: str) -> None: ...

    async def _fetch(self, path: str, data: object = None) -> str:
        return await self._browser.fetch(self.url + path, data)


class Blog(App):
    """WordPress with MariaDB. A record is an upload: a row, and a file in the image's anonymous volume."""

    name = "blog"
    source = _PROJECTS / "blog"
    images = ("wordpress:1", "mariadb:debian")
    published_port = 8081
    web = "wordpress"
    web_port = 80
    own_services = ("wordpress",)
    pages_need = records_need = ("wordpress", "db")
    pause = 1.0
    log_text = "GET /"
    one_off = ("ls wp-content", "uploads")
    broken_release = {"etc/apache2/conf-enabled/broken.conf": "oops\n"}
    _PASSWORD = "example-admin-password"

    async def install(self) -> None:
        if "healthcheck" not in self.compose_file()["services"]["db"]:
            await self._wait_for_installer()
        form = {"weblog_title": "Field notes", "user_name": "admin", "admin_email": "ann@blog.test"}
        form |= {"admin_password": self._PASSWORD, "admin_password2": self._PASSWORD}
        assert "Success!" in await self._fetch("/wp-admin/install.php?step=2", form)

    async def _wait_for_installer(self) -> None:
        """Without a health check, a first deploy may end while MariaDB still creates its database."""
        async with asyncio.timeout(_FIRST_START):
            while True:
                with suppress(VisitFailed):
                    await self._fetch("/wp-admin/install.php")
                    return
                await asyncio.sleep(self.pause)

    async def about(self) -> dict:
        return json.loads(await self._fetch("/about"))

    async def read_page(self) -> None:
        if "Hello world!" not in await self._fetch("/?feed=rss2"):
            raise VisitFailed("the feed lacks the first post")

    async def stored_records(self) -> set[str]:
        uploads = {"post_type": "attachment", "post_status": "inherit", "number": 100_000}
        rows = await self._call("wp.getPosts", uploads, ["post_title"])
        files = (await self.about())["uploads"]
        return {files[row["post_title"]] for row in rows if row["post_title"] in files}

    async def store(self, record: str) -> None:
        """The author opens each upload, because on a full disk WordPress acknowledges an empty file."""
        upload = await self._call(
            "wp.uploadFile", {"name": f"{record}.txt", "type": "text/plain", "bits": record.encode()}
        )
        if await self._browser.fetch(upload["url"]) != record:
            raise VisitFailed("the upload is damaged")

    async def _call(self, method: str, *arguments: object):
        request = xmlrpc.client.dumps((1, "admin", self._PASSWORD, *arguments), method)
        try:
            (result,), _ = xmlrpc.client.loads(await self._fetch("/xmlrpc.php", request))
        except (xmlrpc.client.Error, ExpatError) as error:
            raise VisitFailed(f"{method}: {error}") from error
        return result


class Shop(App):
    """The Django example, with its databases from the registry. It needs ten seconds to start. A record is an order."""

    name = "shop"
    source = STACKS / "django"
    images = ("debian-base:latest", "postgres:debian", "redis:debian")
    published_port = 8080
    own_services = ("web", "worker")
    records_need = ("db", "redis")
    log_text = "Listening at"
    one_off = ("python manage.py migrate", "No migrations to apply")
    broken_release = {"app/shop/wsgi.py": "import oops\n"}

    def __init__(self, laptop: Laptop, browser: Browser, directory: Path) -> None:
        super().__init__(laptop, browser, directory)
        self._last_migration = "0001_initial"
        self.ledger = Ledger()
        self.takes_files = False
        self.sends_reminders = False
        self._visitors_orders: list[str] = []
        """The orders that a visitor may delete, oldest first. Those of a routine are not among them."""
        self._deletions = itertools.cycle((None, 0, -2))
        """Which of them the next visit deletes: none, one that a backup may have, or a new one."""
        laptop.replace(
            directory / "app/shop/wsgi.py", "\napplication", "import time\ntime.sleep(10)\napplication"
        )
        with self.editing() as file:
            file["services"]["web"]["ports"] = ["${PORT:-8080}:8000"]
            for service, image in (("db", "postgres:debian"), ("redis", "redis:debian")):
                del file["services"][service]["build"]
                file["services"][service]["image"] = image

    def remove_health_checks(self) -> None:
        """The migration then has to wait for the database by itself."""
        super().remove_health_checks()
        wait = "until python manage.py showmigrations > /dev/null 2>&1; do sleep 1; done"
        with self.editing() as file:
            file["services"]["migrate"]["command"] = ["sh", "-c", f"{wait}; exec python manage.py migrate"]

    def prepare_release_with(self, files: Mapping[str, str]) -> str:
        """Without other files, a release has a migration, which places the order `migration-VERSION`."""
        version = self.next_version()
        files = files or self._migration(version)
        for name, text in {"app/VERSION": version, **files}.items():
            self.write(name, text)
        return version

    def prepare_migration(self, *, also: str, shell: str) -> str:
        """Put a new version into the project, and return its number. Its migration first runs this SQL and command."""
        version = self.next_version()
        ((name, code),) = self._migration(version).items()
        steps = f"migrations.RunSQL({also!r}), migrations.RunPython(lambda *_: os.system({shell!r}))"
        self.write(name, f"import os\n{code}    operations[:0] = [{steps}]\n")
        self.write("app/VERSION", version)
        return version

    @contextmanager
    def trying_release(self, *, also: str = "SELECT 1", shell: str = "true") -> Iterator[str]:
        """Like `prepare_migration`, but the version is in the project only meanwhile."""
        previous, old_version = self._last_migration, self._laptop.read(self.directory / "app/VERSION")
        yield self.prepare_migration(also=also, shell=shell)
        self._laptop.run(f"rm app/shop/migrations/{self._last_migration}.py", self.directory)
        self.write("app/VERSION", old_version)
        self._last_migration = previous

    def _migration(self, version: str) -> dict[str, str]:
        previous, self._last_migration = self._last_migration, f"{version:0>4}_order"
        statement = f"INSERT INTO shop_order (name, confirmed) VALUES ('migration-{version}', true)"
        code = (
            "from django.db import migrations\n"
            "class Migration(migrations.Migration):\n"
            f"    dependencies = [('shop', {previous!r})]\n"
            f"    operations = [migrations.RunSQL({statement!r})]\n"
        )
        return {f"app/shop/migrations/{self._last_migration}.py": code}

    async def stored_records(self) -> set[str]:
        return set(json.loads(await self._fetch("/orders"))["orders"])

    async def store(self, record: str) -> None:
        if self.takes_files:
            started = time.time()
            await self._fetch(f"/orders/{record}/attachment", record.encode())
            self.ledger.uploads[record] = Span(started, time.time())
        if self.sends_reminders:
            await self._fetch("/reminders", {"name": record})
            self.ledger.jobs[record] = time.time()
        await self._fetch("/orders", {"name": record})

    async def change_records(self) -> None:
        record = await self.add_record()
        if record in self.ledger.uploads:
            self._visitors_orders.append(record)
        if len(self._visitors_orders) > 2 and (index := next(self._deletions)) is not None:
            await self.delete(self._visitors_orders.pop(index))

    async def delete(self, record: str) -> None:
        """Delete an order with its file. Its reminder stays in the queue."""
        self.acknowledged.pop(record, None)
        started = time.time()
        self.ledger.deletions[record] = Span(started, started + PATIENCE)  # if it gets no answer
        await self._fetch(f"/orders/{record}/deletion", b"")
        self.ledger.deletions[record] = Span(started, time.time())

    async def release_reminders(self, last: str) -> None:
        """Make all waiting reminders due, and queue one with this name behind them."""
        await self._fetch("/reminders/release", {"last": last})

    def begin_attachments(self) -> None:
        self.takes_files = True
        self.pages_need, self.records_need = ("web",), (*self.records_need, "web")
        for visitor in self.visitors:
            visitor.needs = (*visitor.needs, "web")

    async def attachment(self, record: str) -> str:
        """Fails without the order's row, or without its file."""
        return await self._fetch(f"/orders/{record}/attachment")

    async def broken_attachments(self) -> set[str]:
        """Return the orders whose file is missing or wrong."""
        orders = await self.stored_records()
        files = json.loads(await self._fetch("/attachments"))
        orders &= await self.stored_records()  # visitors delete orders meanwhile
        return {order for order in orders & self.ledger.uploads.keys() if files.get(order) != order}

    async def at(self, url: str) -> Shop:
        """Return the app as visitors of another stack see it. What they do there stays out of this ledger."""
        other = copy.copy(self)
        other.url, other.acknowledged, other.ledger = url, {}, copy.deepcopy(self.ledger)
        return other

    async def receipt(self, record: str) -> str:
        """Fails until Celery has confirmed the order."""
        return await self._fetch(f"/orders/{record}/receipt")


class Chat(App):
    """Node with Redis, and no health checks. A record is a message on a WebSocket that stays open."""

    name = "chat"
    source = _PROJECTS / "chat"
    images = ("chat:1", "redis:debian")
    published_port = 8082
    own_services = ("web",)
    records_need = ("db",)
    log_text = "Listening at"
    one_off = ("ls", "server.mjs")
    broken_release = {"app/server.mjs": "oops\n"}

    def __init__(self, laptop: Laptop, browser: Browser, directory: Path) -> None:
        super().__init__(laptop, browser, directory)
        self._socket: aiohttp.ClientWebSocketResponse | None = None
        self._socket_url = self.url
        self._socket_lock = asyncio.Lock()

    async def stored_records(self) -> set[str]:
        return set(json.loads(await self._fetch("/messages")))

    async def store(self, record: str) -> None:
        async with self._socket_lock:  # a routine may add a record while the visitor does
            await self._connect_and_send(record)

    async def _connect_and_send(self, record: str) -> None:
        """Like any chat client, this one connects again if its socket was closed since the last message."""
        try:
            if self._socket and self._socket_url == self.url and await self._send(self._socket, record):
                return
            await self._disconnect()
            self._socket_url = self.url
            self._socket = await self._browser.session.ws_connect(self.url)
            if not await self._send(self._socket, record):
                raise VisitFailed("a new WebSocket was closed")
        except BaseException:
            await self._disconnect()
            raise

    async def close_to_visitors(self) -> None:
        await super().close_to_visitors()
        await self._disconnect()

    async def _disconnect(self) -> None:
        """Close the socket without waiting long for its server, which may be dead."""
        socket, self._socket = self._socket, None
        if socket is not None:
            with suppress(TimeoutError):
                await asyncio.wait_for(socket.close(), 0.2)

    async def _send(self, socket: aiohttp.ClientWebSocketResponse, record: str) -> bool:
        """Return True once the record is acknowledged, or False if the socket is closed."""
        with suppress(ConnectionError):
            await socket.send_str(record)
        reply = await socket.receive()
        if reply.data == aiohttp.WSCloseCode.INTERNAL_ERROR:
            raise VisitFailed("the chat could not store a message")
        return reply.data == record


APPS = {app.name: app for app in (Blog, Shop, Chat)}

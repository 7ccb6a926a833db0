"""Logins, lookups, pulls and builds against local registries that behave as public ones do.

Every store here uses a proxy that reaches only the test's own servers, so no request can go to Docker Hub."""

import gzip
import io
import json
import shutil
import ssl
import tarfile
import urllib.request
from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from node_agent.images.assembly import Images
from node_agent.images.store.platforms import node_architecture, node_platform
from node_agent.images.store.registry import MANIFEST_TYPES, Registry
from node_agent.interfaces import Paths
from node_agent.sandbox.limits import Limits
from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage, BuildInSandbox
from pyswarm.errors import Invalid, PermissionDenied, Unavailable
from pyswarm.images.access import RegistryAccess, read_authorities
from pyswarm.images.references import parse
from pyswarm.images.registries import header
from pyswarm.images.registry_http import Credentials
from pyswarm.objects import Task
from tests.archives import digest_of
from tests.integration.image_lab import Lab, LocalRegistry, open_images
from tests.integration.registry_front import IDENTITY_TOKEN, PASSWORD, USER, Front, Proxy, write_certificate
from tests.integration.sandbox_builds import MEMORY, EmptyNetwork, build_in_sandbox
from tests.threaded_server import in_thread

pytestmark = pytest.mark.root
LOGIN = header({"username": USER, "password": PASSWORD})
INDEX, MANIFEST = MANIFEST_TYPES[0], MANIFEST_TYPES[2]


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    with in_thread(Proxy()) as server:
        yield server


@pytest.fixture
def front(registry: LocalRegistry, tmp_path: Path) -> Iterator[Front]:
    with in_thread(Front(registry.address, tmp_path)) as server:
        yield server


@pytest.fixture
def certificates(front: Front, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of the front's certificates, with its CA."""
    monkeypatch.setenv("HOME", str(tmp_path))
    directory = tmp_path / ".config" / "containers" / "certs.d" / front.address
    directory.mkdir(parents=True)
    shutil.copy(front.certificate, directory / "ca.crt")
    return directory


@asynccontextmanager
async def node(
    lab: Lab, proxy: Proxy, name: str = "one", *mirrors: str, fetch=None
) -> AsyncGenerator[Images]:
    paths = Paths(state=lab.directory / name, run=lab.paths.run / name)
    images = open_images(paths, access=RegistryAccess(proxy=proxy.url, mirrors=mirrors), fetch=fetch)
    try:
        yield images
    finally:
        await images.stop(remove=True)


def _put(url: str, data: bytes, media_type: str) -> Mapping[str, object]:
    with urllib.request.urlopen(
        urllib.request.Request(url, data, {"Content-Type": media_type}, method="PUT")
    ):
        return {"mediaType": media_type, "size": len(data), "digest": digest_of(data)}


def publish(registry: LocalRegistry, name: str, *architectures: str, index: bool = True) -> str:
    """Upload an image for each architecture, and return the digest of the tag."""
    repository, _, tag = name.partition(":")
    root, members = f"http://{registry.address}/v2/{repository}", []

    def blob(data: bytes, media_type: str) -> Mapping[str, object]:
        with urllib.request.urlopen(f"{root}/blobs/uploads/", b"") as started:
            uploaded = _put(
                f"{started.headers['Location']}&digest={digest_of(data)}", data, "application/octet-stream"
            )
        return {**uploaded, "mediaType": media_type}

    for architecture in architectures:
        layer = io.BytesIO()
        with tarfile.open(fileobj=layer, mode="w") as tar:
            tar.addfile(tarfile.TarInfo(f"{tag}-{architecture}"))
        platform = {"os": "unknown" if architecture == "unknown" else "linux", "architecture": architecture}
        config = {
            **platform,
            "rootfs": {"type": "layers", "diff_ids": [digest_of(layer.getvalue())]},
            "history": [{}],
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": blob(json.dumps(config).encode(), "application/vnd.oci.image.config.v1+json"),
            "layers": [blob(gzip.compress(layer.getvalue()), "application/vnd.oci.image.layer.v1.tar+gzip")],
        }
        members.append(
            {**_put(f"{root}/manifests/{tag}", json.dumps(manifest).encode(), MANIFEST), "platform": platform}
        )
    document = json.dumps({"schemaVersion": 2, "mediaType": INDEX, "manifests": members}).encode()
    return str((_put(f"{root}/manifests/{tag}", document, INDEX) if index else members[0])["digest"])


async def test_a_private_ca_and_tokens_through_a_proxy(
    lab: Lab, registry: LocalRegistry, front: Front, proxy: Proxy, certificates: Path
) -> None:
    digest, name = publish(registry, "app:1", node_architecture()), f"{front.address}/app:1"
    async with node(lab, proxy) as images:
        await images.transfer.lookups.check_login(front.address, USER, PASSWORD)
        with pytest.raises(PermissionDenied, match="incorrect username or password"):
            await images.transfer.lookups.check_login(front.address, USER, "wrong")
        with pytest.raises(PermissionDenied, match="pyswarm login"):
            await images.transfer.lookups.resolve(name)
        assert (
            await images.transfer.lookups.resolve(name, header({"identitytoken": IDENTITY_TOKEN})) == digest
        )
        assert (await images.transfer.pulls.pull(name, auth=LOGIN)).digest == digest
        await images.collection.cleaner.remove(name)
        request = BuildImage(
            context=str(lab.context),
            dockerfile_inline=f"ARG V=1\nFROM {front.address}/app:$V\nENV A=b\n",
            auths={front.address: header({"identitytoken": IDENTITY_TOKEN})},
        )
        assert await images.builds.builder.build(request, print)
        (certificates / "ca.crt").unlink()
        with pytest.raises(
            Unavailable, match=f"CERTIFICATE_VERIFY_FAILED.*/etc/docker/certs.d/{front.address}/ca.crt"
        ):
            await images.transfer.lookups.check_login(front.address, USER, PASSWORD)
        (certificates / "ca.crt").write_text("not PEM")
        with pytest.raises(Invalid, match=r"ca\.crt: it must be a readable PEM certificate"):
            await images.transfer.lookups.check_login(front.address, USER, PASSWORD)


class LoopbackNetwork(EmptyNetwork):
    """Lets a sandbox reach the test's servers."""

    async def attach(self, task: Task) -> None:
        await super().attach(task)
        await self.detach(task.id)
        mounts.mount("/proc/self/ns/net", self._paths.netns(task.id), flags=mounts.MS_BIND)


async def test_a_sandbox_gets_a_private_ca_but_no_key(
    lab: Lab, registry: LocalRegistry, front: Front, proxy: Proxy, certificates: Path
) -> None:
    publish(registry, "app:1", node_architecture())
    authority = front.certificate.read_text()
    (certificates / "ca.crt").write_text(front.certificate.with_suffix(".key").read_text() + authority)
    write_certificate(certificates / "client.cert", "client")
    assert read_authorities()[front.address] == authority
    request = BuildInSandbox(
        context="-",
        owner="ci",
        dockerfile_inline=f"FROM {front.address}/app:1\nENV A=b\n",
        auths={front.address: LOGIN},
    )
    async with node(lab, proxy) as images:
        _, build = await build_in_sandbox(lab, images, request, Limits(memory=MEMORY), LoopbackNetwork)
        assert images.store.library.get(build.result()["id"])


async def test_a_client_certificate(
    lab: Lab, registry: LocalRegistry, front: Front, proxy: Proxy, certificates: Path, tmp_path: Path
) -> None:
    digest, name = publish(registry, "app:1", node_architecture()), f"{front.address}/app:1"
    write_certificate(tmp_path / "client.cert", "client")
    front.tls.load_verify_locations(tmp_path / "client.cert")
    front.tls.verify_mode = ssl.CERT_REQUIRED
    async with node(lab, proxy) as images:
        with pytest.raises(Unavailable, match="cannot reach registry"):
            await images.transfer.lookups.resolve(name, LOGIN)
        for file in ("client.cert", "client.key"):
            shutil.copy(tmp_path / file, certificates)
        assert (await images.transfer.pulls.pull(name, auth=LOGIN)).digest == digest


@pytest.mark.usefixtures("certificates")
def test_a_token_that_has_expired_is_replaced(registry: LocalRegistry, front: Front, proxy: Proxy) -> None:
    digest, reference = publish(registry, "app:1", "arm64", index=False), parse(f"{front.address}/app:1")
    front.uses = 1
    client = Registry(front.address, Credentials(USER, PASSWORD), access=RegistryAccess(proxy=proxy.url))
    assert client.digest(reference) == digest
    assert client.platforms(reference, client.manifest(reference)) == [
        {"architecture": "arm64", "os": "linux"}
    ]
    assert len(front.tokens) == 3


@pytest.mark.usefixtures("certificates")
async def test_a_rate_limit_and_an_expired_login(
    lab: Lab, registry: LocalRegistry, front: Front, proxy: Proxy
) -> None:
    old, name = publish(registry, "app:1", node_architecture()), f"{front.address}/app:1"
    async with node(lab, proxy) as images:
        front.limited = 1_000
        with pytest.raises(Unavailable, match=r"answered 429.*rate limit"):
            await images.transfer.lookups.resolve(name, LOGIN)
        with pytest.raises(Unavailable, match="rate limit"):
            await images.transfer.lookups.platforms(f"{name}@{old}", LOGIN)
        front.limited = 1
        await images.for_tasks.ensure(name, "", LOGIN)
        new = publish(registry, "app:1", node_architecture(), "s390x")
        front.limited = 2
        pin = await images.transfer.lookups.pin(name, LOGIN)
        assert (pin.digest, pin.warning) == (new, ""), "a short rate limit is waited out"
        for limited, auth, reason in (
            (1_000, LOGIN, "429"),
            (0, header({"username": USER}), "refused access"),
        ):
            front.limited = limited
            pin = await images.transfer.lookups.pin(name, auth)
            assert images.store.library.store.find(pin.digest) == images.store.library.store.find(old)
            assert "may be out of date" in pin.warning and reason in pin.warning
            assert ("--with-registry-auth" in pin.warning) == (auth != LOGIN)


async def test_a_mirror_serves_docker_hubs_images(lab: Lab, registry: LocalRegistry, proxy: Proxy) -> None:
    digest = publish(registry, "library/app:1", node_architecture())
    publish(registry, "library/fedora:40", node_architecture())
    async with node(lab, proxy, "one", "http://127.0.0.1:1", f"http://{registry.address}") as images:
        assert await images.transfer.lookups.resolve("app:1") == digest
        assert await images.transfer.lookups.platforms(f"app:1@{digest}") == [node_platform()]
        await images.for_tasks.ensure(f"app:1@{digest}", "", "")
        # The machine's own configuration has an alias for this name.
        request = BuildImage(context=str(lab.context), dockerfile_inline="FROM fedora:40\nENV A=b\n")
        assert await images.builds.builder.build(request, print)
        assert proxy.hosts == []
        with pytest.raises(Unavailable, match=r"cannot reach registry registry-1\.docker\.io"):
            await images.transfer.lookups.resolve("absent:1")
        assert proxy.hosts == ["registry-1.docker.io"]


async def test_each_node_gets_its_own_member_of_an_index(
    lab: Lab, registry: LocalRegistry, proxy: Proxy
) -> None:
    digest = publish(registry, "library/app:1", "s390x", node_architecture(), "unknown")
    pinned, mirror = f"app:1@{digest}", f"http://{registry.address}"
    async with (
        node(lab, proxy, "other", mirror) as other,
        node(lab, proxy, "own", mirror, fetch=other.transfer.copies.export) as own,
    ):
        assert await own.transfer.lookups.platforms(pinned) == sorted([node_platform(), "linux/s390x"])
        assert {"s390x", node_architecture()} <= set(own.transfer.lookups.known_members(digest).values())
        await other.transfer.pulls.pull("app:1", platform="linux/s390x")
        assert await other.transfer.lookups.platforms(pinned) == sorted([node_platform(), "linux/s390x"]), (
            "the platforms are read from the local store"
        )
        assert (await own.for_tasks.ensure(pinned, "", "")).architecture == node_architecture()
        assert (await other.for_tasks.ensure(pinned, "", "")).architecture == node_architecture(), (
            "the node's own platform is used even if another one was pulled"
        )


async def test_the_platforms_of_an_image_without_an_index(
    lab: Lab, registry: LocalRegistry, proxy: Proxy
) -> None:
    async with node(lab, proxy) as images:
        for architecture, nodes in (("s390x", ["linux/s390x"]), ("arm", ["linux/arm", "linux/arm64"])):
            digest = publish(registry, "app:1", architecture, index=False)
            assert await images.transfer.lookups.platforms(f"{registry.address}/app@{digest}") == nodes
        request = BuildImage(context=str(lab.context), dockerfile_inline="FROM scratch\nCOPY Dockerfile /\n")
        await images.builds.builder.build(
            replace(request, tags=("cross",), platforms=("linux/s390x",)), print
        )
        assert await images.transfer.lookups.platforms(
            f"cross@{await images.transfer.lookups.resolve('cross')}"
        ) == ["linux/s390x"]
        assert proxy.hosts == []


async def test_a_built_image_is_found_by_its_digest_after_save_and_load(lab: Lab, proxy: Proxy) -> None:
    request = BuildImage(
        context=str(lab.context), dockerfile_inline="FROM scratch\nCOPY Dockerfile /\n", tags=("app",)
    )
    archive = lab.directory / "app.tar"
    async with node(lab, proxy, "old") as old, node(lab, proxy, "new") as new:
        image_id = await old.builds.builder.build(request, print)
        pinned = f"app:latest@{await old.transfer.lookups.resolve('app')}"
        await old.transfer.archives.save(["app"], archive)
        await new.transfer.archives.load(archive)
        assert (await new.for_tasks.ensure(pinned, "", "")).id == image_id
        assert proxy.hosts == []

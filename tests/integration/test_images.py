"""The real buildah in a private image store: build, mount, pull, push, log in, remove and prune."""

import asyncio
import json
import os
import tarfile
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from node_agent.images.assembly import Images
from node_agent.images.builds.commits import ImageMetadata
from node_agent.images.store.program import Buildah
from node_agent.storage import mounts
from pyswarm.api.node_commands import BuildImage, BuildSecret
from pyswarm.errors import Conflict, Invalid, MissingProgram, NotFound, PermissionDenied, Unavailable
from pyswarm.host import tmpfs
from pyswarm.images import registries
from pyswarm.images.access import RegistryAccess
from tests.e2e.cluster import until
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import AdvancedClock, Lab, LocalRegistry, built, open_images
from tests.unit.build_events import as_lines

pytestmark = pytest.mark.root


def _architecture() -> str:
    return "amd64" if os.uname().machine == "x86_64" else "arm64"


async def test_build_ensure_mount(lab: Lab, images: Images) -> None:
    lines: list[str] = []
    request = BuildImage(
        context=str(lab.context), tags=("demo:1", "demo:latest"), args={"GREETING": "moin"}, labels={"a": "b"}
    )
    image_id = await images.builds.builder.build(request, as_lines(lines.append))
    assert any(line.startswith("STEP 1/") for line in lines)
    config = await images.for_tasks.ensure("demo:1", "", "")
    assert config.id == image_id
    assert config.cmd == ("/bin/sleep", "1000")
    assert config.volumes == ("/data",)
    assert config.exposed_ports == ("80/tcp",)
    assert config.stop_signal == "SIGINT"
    assert config.labels["made.by"] == "test"
    assert config.labels["a"] == "b"
    assert config.healthcheck is not None
    assert (config.healthcheck.test, config.healthcheck.interval) == (("CMD-SHELL", "true"), 3.0)
    assert config.digest.startswith("sha256:")
    assert (await images.for_tasks.ensure(f"demo@{config.digest}", "", "")).id == image_id
    assert (await images.for_tasks.ensure(f"demo:1@{config.digest}", "always", "")).id == image_id
    assert (await images.for_tasks.ensure(image_id[:12], "never", "")).id == image_id

    root, again = await asyncio.gather(images.for_tasks.mount(config), images.for_tasks.mount(config))
    assert root == again
    assert (root / "data" / "greeting").read_text() == "moin\n"
    with pytest.raises(OSError, match="Read-only"):
        (root / "new").touch()

    successor = open_images(lab.paths)
    assert await successor.for_tasks.mount(await successor.for_tasks.ensure("demo:1", "never", "")) == root
    await successor.for_tasks.release((config.id,))
    assert mounts.is_mount(root)
    await asyncio.gather(*(successor.for_tasks.release(()) for _ in range(3)))
    assert not mounts.is_mount(root)
    assert mounts.is_mount(await images.for_tasks.mount(config)), (
        "the image is mounted again after another process released it"
    )

    _, root = await asyncio.gather(images.for_tasks.release(()), images.for_tasks.mount(config))
    assert mounts.is_mount(root), "a release keeps an image that was requested after it began"


async def test_a_release_runs_buildah_only_after_a_change(lab: Lab, images: Images, monkeypatch) -> None:
    await built(lab, images)
    config = await images.for_tasks.ensure("demo:1", "never", "")
    await images.for_tasks.release(())
    with monkeypatch.context() as patch:
        patch.setattr(images.store.library.buildah, "run", None)
        await images.for_tasks.release(())
    root = await images.for_tasks.mount(config)  # as a prefetch does, without a task
    await images.for_tasks.release(())
    assert not mounts.is_mount(root)


async def test_an_ensure_with_nothing_to_do_is_cheap(lab: Lab, images: Images, monkeypatch) -> None:
    await built(lab, images)
    await images.for_tasks.ensure("demo:1", "", "")
    buildah = images.store.library.buildah
    monkeypatch.setattr(buildah, "run", AsyncMock(wraps=buildah.run))
    for _ in range(100):
        await images.for_tasks.ensure("demo:1", "", "")
    assert buildah.run.call_args_list == []


async def test_a_rebuilt_tag_is_noticed(lab: Lab, images: Images) -> None:
    first = await built(lab, images)
    assert (await images.for_tasks.ensure("demo:1", "", "")).id == first
    (lab.context / "Dockerfile").write_text("FROM scratch\nCOPY busybox /b\n")
    second = await built(lab, open_images(lab.paths))
    assert second != first
    assert (await images.for_tasks.ensure("demo:1", "", "")).id == second


async def test_a_failed_build_names_its_step(lab: Lab, images: Images) -> None:
    request = BuildImage(
        context=str(lab.context),
        dockerfile_inline="FROM scratch\nCOPY busybox /bin/sh\nRUN echo oops >&2; exit 7\n",
        mark_errors=True,
    )
    events = []
    with pytest.raises(Invalid, match=r'building at STEP "RUN echo oops >&2; exit 7".*exit status 7'):
        await images.builds.builder.build(request, events.append)
    started, output, failed = events[-3:]
    assert started.step == output.step == failed.step and "exit 7" in started.step.instruction
    assert (output.text, output.is_error, failed.kind, failed.exit_code) == ("oops", True, "failed", 7)
    assert json.loads(await images.store.library.buildah.run("containers", "--json") or "null") is None, (
        "no build container is left"
    )
    with pytest.raises(Invalid, match=r"build\.network"):
        await images.builds.builder.build(BuildImage(context=str(lab.context), network="bridge"), print)


@pytest.mark.extended
async def test_build_options(lab: Lab, images: Images) -> None:
    other = lab.directory / "other"
    other.mkdir()
    (other / "file").write_text("from elsewhere")
    secret_file = lab.directory / "secret"
    secret_file.write_text("from a file")
    inline = """\
FROM scratch AS base
COPY busybox /bin/sh
COPY busybox /bin/busybox
RUN /bin/busybox --install -s /bin
ENV PATH=/bin
FROM base AS wanted
COPY --from=more file /file
RUN --mount=type=secret,id=one --mount=type=secret,id=two cat /run/secrets/one /run/secrets/two > /secrets
RUN grep -q "10.9.8.7.*far" /etc/hosts
FROM base AS unwanted
RUN exit 1
"""
    request = BuildImage(
        context=str(lab.context),
        dockerfile_inline=inline,
        tags=("options:1",),
        target="wanted",
        additional_contexts={"more": str(other)},
        secrets=(
            BuildSecret(id="one", source=str(secret_file)),
            BuildSecret(id="two", value=" and a value"),
        ),
        extra_hosts=("far=10.9.8.7",),
        platforms=("linux/" + _architecture(),),
        no_cache=True,
        ulimits=("nofile=100:200",),
    )
    lines: list[str] = []
    try:
        await images.builds.builder.build(request, as_lines(lines.append))
    except Invalid as error:
        pytest.fail(f"{error}\n" + "\n".join(lines))
    root = await images.for_tasks.mount(await images.for_tasks.ensure("options:1", "never", ""))
    assert (root / "file").read_text() == "from elsewhere"
    assert (root / "secrets").read_text() == "from a file and a value"
    assert list((lab.paths.run / "build-steps").iterdir()) == [], "secret values of a build are gone"
    with pytest.raises(Invalid, match="no file"):
        await images.builds.builder.build(
            BuildImage(context=str(lab.context), secrets=(BuildSecret(id="x", source="/nope"),)), print
        )


async def test_a_build_with_its_own_network_and_shm(lab: Lab, images: Images) -> None:
    inline = (
        "FROM scratch\nCOPY busybox /bin/busybox\nCOPY busybox /bin/sh\n"
        "RUN test $(/bin/busybox wc -l < /proc/net/dev) = 3 && /bin/busybox df -k /dev/shm "
        "| /bin/busybox grep -q ' 2048 '\n"
    )
    request = BuildImage(
        context=str(lab.context), dockerfile_inline=inline, network="none", shm_size=2 << 20, no_cache=True
    )
    assert await images.builds.builder.build(request, lambda line: None)


@pytest.mark.extended
async def test_push_and_pull(lab: Lab, images: Images, registry: LocalRegistry) -> None:
    await built(lab, images)
    name = f"{registry.address}/team/demo:1"
    await images.store.library.tag("demo:1", name)
    digest = await images.transfer.pushes.push(name)
    assert await images.transfer.lookups.resolve(name) == digest
    assert await images.transfer.lookups.resolve(f"{name}@{digest}") == digest
    assert (
        await images.transfer.lookups.resolve("demo:1")
        == (await images.for_tasks.ensure("demo:1", "", "")).digest
    )

    fresh_paths = type(lab.paths)(state=lab.directory / "state2", run=lab.paths.run / "second")
    other = open_images(fresh_paths)
    try:
        pulls = await asyncio.gather(*(other.for_tasks.ensure(f"{name}@{digest}", "", "") for _ in range(4)))
        assert len({pulled.id for pulled in pulls}) == 1
        assert (await other.for_tasks.ensure(name, "always", "")).id == pulls[0].id
        assert (await other.transfer.pulls.pull(name)).newer is False
        assert (await other.store.listing.inspect(name))["RepoDigests"] == [
            f"{registry.address}/team/demo@{digest}"
        ]
        lines: list[str] = []
        await other.transfer.pulls.pull(name, progress=lines.append, platform="linux/" + _architecture())
        assert lines
        assert (await other.for_tasks.ensure(name, "daily", "")).id == pulls[0].id
        assert (await other.for_tasks.ensure(name, "every_12h", "")).id == pulls[0].id
        with pytest.raises(Invalid, match="unknown pull policy"):
            await other.for_tasks.ensure(name, "sometimes", "")
    finally:
        await other.stop(remove=True)


async def test_layers_are_on_no_mount_that_ends_with_a_pull(images: Images) -> None:
    """A build that has opened its base image's layers could no longer mount them."""
    buildah, seen = images.store.library.buildah, []

    def hang_up(_, writer):
        seen.append(mounts.mounts_below(buildah.root))
        writer.write(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1") as server:
        with pytest.raises(Invalid):
            await buildah.run("pull", "--retry=0", f"127.0.0.1:{server.sockets[0].getsockname()[1]}/none")
    assert seen and not any(seen)


async def test_a_failed_pull_shows_the_registrys_message(images: Images, registry: LocalRegistry) -> None:
    with pytest.raises(Invalid, match="manifest unknown"):
        await images.for_tasks.ensure(f"{registry.address}/team/none:1", "", "")
    with pytest.raises(NotFound, match="manifest unknown"):
        await images.transfer.lookups.resolve(f"{registry.address}/team/none:1")
    with pytest.raises(Unavailable, match="cannot reach registry"):
        await images.transfer.lookups.resolve("127.0.0.1:1/team/none:1")
    with pytest.raises(Invalid, match="pull_policy is never"):
        await images.for_tasks.ensure("nothing-here", "never", "")
    with pytest.raises(Invalid, match="is built, not pulled"):
        await images.for_tasks.ensure("nothing-here", "build", "")
    with pytest.raises(Invalid, match="invalid reference format"):
        await images.for_tasks.ensure("Not Valid", "", "")


@pytest.mark.extended
async def test_logins(lab: Lab, images: Images, locked_registry: LocalRegistry) -> None:
    await built(lab, images)
    name = f"{locked_registry.address}/demo:1"
    await images.store.library.tag("demo:1", name)
    with pytest.raises(PermissionDenied):
        await images.transfer.lookups.check_login(locked_registry.address, "alice", "wrong")
    with pytest.raises(PermissionDenied, match="authentication required"):
        await images.transfer.pushes.push(name)
    await images.transfer.lookups.check_login(locked_registry.address, "alice", "wonderland")
    header = registries.header({"username": "alice", "password": "wonderland"})
    digest = await images.transfer.pushes.push(name, auth=header)
    assert await images.transfer.lookups.resolve(name, header) == digest
    with pytest.raises(PermissionDenied):
        await open_images(lab.paths).transfer.lookups.resolve(f"{locked_registry.address}/other:1")
    await images.collection.cleaner.remove(name)
    assert (await images.for_tasks.ensure(name, "always", header)).digest
    assert list((lab.paths.run / "auth").iterdir()) == [], "no credentials are left"


async def test_list_inspect_remove_prune(lab: Lab, images: Images) -> None:
    await built(lab, images)
    await images.store.library.tag("demo:1", "demo:2")
    (only,) = [summary for summary in await images.store.listing.list() if summary.names]
    assert sorted(only.names) == ["demo:1", "demo:2"]
    assert only.size > 1_000_000
    assert only.containers == 0
    inspected = await images.store.listing.inspect("demo:1")
    assert inspected["Id"] == f"sha256:{only.id}"
    assert inspected["Config"]["Cmd"] == ["/bin/sleep", "1000"]
    with pytest.raises(NotFound, match="no such image: nope"):
        await images.store.listing.inspect("nope")

    root = await images.for_tasks.mount(await images.for_tasks.ensure("demo:1", "", ""))
    assert await images.collection.cleaner.remove("demo:2") == [{"Untagged": "demo:2"}]
    with pytest.raises(Conflict, match="uses it"):
        await images.collection.cleaner.remove("demo:1")
    removed, _ = await images.collection.cleaner.prune(all_images=True)
    assert only.id not in removed
    assert (root / "bin" / "sh").exists()
    await images.for_tasks.release(())
    removed, freed = await images.collection.cleaner.prune(all_images=True)
    assert only.id in removed
    assert freed > 1_000_000
    assert await images.store.listing.list() == []


async def test_images_survive_a_reboot(lab: Lab, images: Images) -> None:
    await built(lab, images)
    config = await images.for_tasks.ensure("demo:1", "", "")
    await images.for_tasks.mount(config)
    mounts.unmount_below(lab.paths.state / "images")
    tmpfs.remove(lab.paths.run)
    tmpfs.ensure(lab.paths.run)
    successor = open_images(lab.paths)
    again = await successor.for_tasks.mount(await successor.for_tasks.ensure("demo:1", "never", ""))
    assert (again / "bin" / "sh").exists()
    assert mounts.is_mount(again)


async def test_an_archive_may_omit_the_layers_in_the_store(lab: Lab, images: Images) -> None:
    base = await images.store.listing.inspect(await built(lab, images))
    file = lab.directory / "partial.tar"

    def write_archive(layers: list[str]) -> Path:
        rootfs = {"type": "layers", "diff_ids": layers}
        (lab.context / "config.json").write_text(
            json.dumps({"architecture": _architecture(), "os": "linux", "rootfs": rootfs})
        )
        (lab.context / "manifest.json").write_text(
            json.dumps([{"Config": "config.json", "RepoTags": ["partial:1"], "Layers": layers}])
        )
        with tarfile.open(file, "w") as archive:
            archive.add(lab.context, ".")
        return file

    assert await images.transfer.archives.load(write_archive(base["RootFS"]["Layers"])) == ["partial:1"]
    await images.transfer.archives.save(["partial:1"], lab.directory / "whole.tar")
    assert (lab.directory / "whole.tar").stat().st_size > base["Size"] / 2
    with pytest.raises(Invalid, match="neither in the archive nor on this node"):
        await images.transfer.archives.load(write_archive(["sha256:" + "ab" * 32]))


async def test_save_and_load(lab: Lab, images: Images) -> None:
    image_id = await built(lab, images)
    await images.store.library.tag("demo:1", "team/other:2")
    file = lab.directory / "demo.tar"
    pinned = f"demo:1@{await images.transfer.lookups.resolve('demo:1')}"
    await images.transfer.archives.save(["demo:1", "team/other:2", image_id], file)
    for name in ("demo:1", "team/other:2"):
        await images.collection.cleaner.remove(name)
    assert await images.transfer.archives.load(file) == ["demo:1", "team/other:2", f"sha256:{image_id}"]
    found = await images.store.listing.inspect(image_id)
    assert sorted(found["RepoTags"]) == ["demo:1", "team/other:2"]
    assert (await images.for_tasks.ensure(pinned, "never", "")).id == image_id, (
        "services stay pinned to the digest from before the save"
    )
    assert f"demo:1@{await images.transfer.lookups.resolve('demo:1')}" == pinned, (
        "the next deploy resolves the same digest"
    )
    with pytest.raises(Invalid, match="not an archive of images"):
        (lab.directory / "bad.tar").write_bytes(b"nothing")
        await images.transfer.archives.load(lab.directory / "bad.tar")


async def test_history(lab: Lab, images: Images) -> None:
    image_id = await built(lab, images)
    steps = await images.store.listing.history("demo:1")
    assert steps[0]["Id"] == f"sha256:{image_id}" and steps[0]["Tags"] == ["demo:1"]
    assert any("COPY" in step["CreatedBy"] for step in steps)
    assert sum(step["Size"] for step in steps) == (await images.store.listing.inspect("demo:1"))["Size"] > 0


async def test_prune_chooses_by_label_and_age(lab: Lab, images: Images) -> None:
    request = BuildImage(context=str(lab.context), tags=("labelled:1",), labels={"team": "a"})
    image_id = await images.builds.builder.build(request, lambda line: None)
    now = time.time()

    async def pruned(**chosen: Any) -> bool:
        return image_id in (await images.collection.cleaner.prune(all_images=True, **chosen))[0]

    assert not await pruned(before=now - 3600)
    assert not await pruned(labels=["team=b"])
    assert not await pruned(without=["team"])
    assert await pruned(before=now + 3600, labels=["team=a"], without=["stage"])


def silent(line: str) -> None:
    del line


@pytest.mark.extended
async def test_a_full_disk_evicts_images_that_can_be_pulled_again(
    lab: Lab, images: Images, registry: LocalRegistry
) -> None:
    """Images that are in use, needed or built locally are kept, and no more are removed than necessary."""
    await built(lab, images)
    names = [f"{registry.address}/x:{number}" for number in range(4)]
    for number, name in enumerate(names):
        await images.builds.builder.build(
            BuildImage(context=str(lab.context), tags=(name,), labels={"n": str(number)}), silent
        )
        await images.transfer.pushes.push(name)
        await images.collection.cleaner.remove(name)
        await images.transfer.pulls.pull(name)
    clock = AdvancedClock()
    in_use = []
    successor = open_images(lab.paths, clock=clock, in_use=in_use)
    assert await successor.collection.collector.collect(lambda: 0.99) == []  # all were pulled a moment ago
    clock.hours = 2
    assert await successor.collection.collector.collect(lambda: 0.84) == []
    await successor.collection.cleaner.prune()  # removes cached build steps
    mounted = await successor.for_tasks.ensure(names[0], "never", "")
    await successor.for_tasks.mount(mounted)
    fills = iter((0.9, 0.9, 0.79))
    in_use.append(names[1])
    gone = await successor.collection.collector.collect(lambda: next(fills))
    left = {name for image in await images.store.listing.list() for name in image.names}
    assert len(gone) == 1 and left == {"demo:1", names[0], names[1], names[3]}


async def test_missing_buildah(lab: Lab, images: Images, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(lab.directory))
    with pytest.raises(MissingProgram, match="apt-get install buildah"):
        await images.for_tasks.ensure("127.0.0.1:1/x", "", "")


async def test_a_cancelled_build_ends_its_step(lab: Lab, images: Images) -> None:
    running, seconds = asyncio.Event(), f"{os.getpid()}000"
    request = BuildImage(
        context=str(lab.context),
        dockerfile_inline=f"FROM scratch\nCOPY busybox /bin/sh\nRUN echo pid $$; sleep {seconds}; true\n",
    )
    task = asyncio.create_task(
        images.builds.builder.build(
            request, as_lines(lambda line: running.set() if line == "pid 1" else None)
        )
    )
    await asyncio.wait_for(running.wait(), 60)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await asyncio.to_thread(until, lambda: not _is_running(f"sleep {seconds}"), "the step has ended")
    assert not list(Path(lab.paths.state / "images-tmp").glob("build-*"))


def _is_running(command: str) -> bool:
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            if command.encode() in path.read_bytes():
                return True
    return False


@pytest.mark.extended
async def test_a_base_image_is_pulled_when_it_is_missing(
    lab: Lab, images: Images, registry: LocalRegistry
) -> None:
    name = f"{registry.address}/base:1"
    await built(lab, images, name)
    await images.transfer.pushes.push(name)
    await images.collection.cleaner.remove(name)
    request = BuildImage(
        context=str(lab.context), dockerfile_inline=f"FROM {name}\nRUN test -e /data/greeting\n"
    )
    assert await images.builds.builder.build(request, lambda line: None)
    with pytest.raises(Invalid, match="cannot build for several platforms at once"):
        await images.builds.builder.build(
            replace(request, platforms=("linux/amd64", "linux/arm64")), lambda line: None
        )


@pytest.mark.extended
async def test_one_name_means_one_image(lab: Lab, images: Images) -> None:
    """This holds for every spelling: Docker's clients send `docker.io/library/app` where users type `app`."""
    first, second = await built(lab, images, "app:1"), await _other(images, "app:2")
    shown = {name: image.id for image in await images.store.listing.list() for name in image.names}
    assert shown == {"app:1": first, "app:2": second}

    async def newest() -> tuple[str, str]:
        return (await images.for_tasks.ensure("app", "", "")).id, (
            await images.for_tasks.ensure("docker.io/library/app", "", "")
        ).id

    await images.store.library.tag("app:1", "app:latest")
    assert await newest() == (first, first)
    await images.store.library.tag("docker.io/library/app:2", "docker.io/library/app:latest")
    assert await newest() == (second, second)
    await images.store.library.buildah.run(
        "tag", first, "docker.io/library/app:latest"
    )  # as a pull writes it
    await images.store.library.names.settle("docker.io/library/app:latest")
    assert await newest() == (first, first)
    assert images.transfer.lookups.built_here("app") is None, "the image counts as pulled, not as built here"
    file = lab.directory / "app.tar"
    await images.store.library.tag("app:2", "app")
    await images.transfer.archives.save(["app"], file)
    await images.store.library.tag("app:1", "app")
    assert await images.transfer.archives.load(file) == ["app:latest"]
    assert await newest() == (second, second)
    names = [name for image in await images.store.listing.list() for name in image.names]
    assert sorted(names) == ["app:1", "app:2", "app:latest"]
    assert await images.collection.cleaner.remove("app") == [{"Untagged": "app:latest"}]


async def _other(images: Images, tag: str) -> str:
    request = BuildImage(context=".", dockerfile_inline="FROM app:1\nLABEL second=1\n", tags=(tag,))
    return await images.builds.builder.build(request, lambda line: None)


@pytest.mark.extended
async def test_modern_dockerfile_syntax(lab: Lab, images: Images) -> None:
    """Dockerfiles written for BuildKit work."""
    (lab.context / "left out").write_text("")
    (lab.context / "kept").write_text("from the context")
    (lab.context / ".dockerignore").write_text("  left out  \nbusy*\n! busybox\n")
    key = lab.directory / "key"
    await _generate_key(key)
    inline = """\
# syntax=docker/dockerfile:1
FROM scratch
ARG VERSION=1.2
COPY --link busybox /bin/sh
COPY --link busybox /bin/busybox
RUN /bin/busybox --install -s /bin && mkdir -p /etc
COPY . /context
COPY <<EOF <<"RAW" /etc/
version=$VERSION
EOF
version=$VERSION
RAW
RUN <<EOF
set -e
for each in 1 2; do
  echo "it's $each"
done > /counted
EOF
RUN cat <<A - > /both < /etc/RAW
from a here-document
A
RUN <<EOF
#!/bin/busybox sh
echo "$0 $VERSION" > /interpreted
EOF
RUN --mount=type=cache,id=c,target=/cache,sharing=locked echo cached > /cache/file
RUN --mount=type=cache,id=c,target=/cache cp /cache/file /cached
RUN --mount=type=bind,source=kept,target=/bound cat /bound > /copied
RUN --mount=type=secret,id=token,mode=0440,uid=5 stat -c '%a %u' /run/secrets/token > /secret
RUN --mount=type=ssh test -S "$SSH_AUTH_SOCK"
RUN grep -q '127.0.0.1.*gateway' /etc/hosts
RUN grep CapEff /proc/self/status > /capabilities
"""
    request = BuildImage(
        context=str(lab.context),
        dockerfile_inline=inline,
        tags=("today",),
        secrets=(BuildSecret(id="token", value="x"),),
        ssh=(f"default={key}",),
        extra_hosts=("gateway:host-gateway",),
    )
    lines: list[str] = []
    await images.builds.builder.build(request, as_lines(lines.append))
    assert any("RUN <<EOF (set -e for each in 1 2;" in line for line in lines), lines
    config = await images.for_tasks.ensure("today", "never", "")
    assert config.labels == {}
    root = await images.for_tasks.mount(config)
    assert sorted(path.name for path in (root / "context").iterdir()) == [
        ".dockerignore",
        "Dockerfile",
        "busybox",
        "kept",
    ]
    names = ("etc/EOF", "etc/RAW", "counted", "interpreted", "cached", "copied", "secret", "capabilities")
    found = {name: (root / name).read_text() for name in names}
    assert found == {
        "etc/EOF": "version=1.2\n",
        "etc/RAW": "version=$VERSION\n",
        "counted": "it's 1\nit's 2\n",
        "interpreted": "/dev/pipes/EOF 1.2\n",
        "cached": "cached\n",
        "copied": "from the context",
        "secret": "440 5\n",
        "capabilities": "CapEff:\t00000000a80425fb\n",
    }, "capabilities are docker's, with CAP_NET_RAW"
    with pytest.raises(Invalid, match=r'"RUN <<EOF \(exit 7\)": exit status 7'):
        await images.builds.builder.build(
            BuildImage(context=str(lab.context), dockerfile_inline="FROM today\nRUN <<EOF\nexit 7\nEOF\n"),
            as_lines(lines.append),
        )


async def _generate_key(file: Path) -> None:
    process = await asyncio.create_subprocess_exec(
        "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(file)
    )
    assert await process.wait() == 0


async def test_import(lab: Lab, images: Images) -> None:
    """A root file system becomes an image."""
    root = lab.directory / "root.tar.gz"
    with tarfile.open(root, "w:gz") as archive:
        archive.add("/bin/busybox", "bin/busybox")
        link = tarfile.TarInfo("bin/sh")
        link.type, link.linkname = tarfile.SYMTYPE, "busybox"
        archive.addfile(link)
    instructions = ("ENV A=1", 'CMD ["/bin/sh"]')
    image_id = await images.builds.commits.take(
        root, ImageMetadata(name="root:1", comment="from a file", instructions=instructions)
    )
    config = await images.for_tasks.ensure("root:1", "never", "")
    assert (config.id, config.cmd, "A=1" in config.env) == (image_id, ("/bin/sh",), True)
    assert (await images.for_tasks.mount(config) / "bin" / "sh").readlink() == Path("busybox")
    assert (await images.store.listing.history("root:1"))[0]["Comment"] == "from a file"
    bare = await images.builds.commits.take(root, ImageMetadata())
    assert (await images.store.listing.inspect(bare))["RepoTags"] == []
    with pytest.raises(Invalid, match="not an archive of files"):
        await images.builds.commits.take(lab.context / "Dockerfile", ImageMetadata())


async def test_no_terminal_is_left_open_when_buildah_does_not_start(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(lab.context))
    before = set(Path("/proc/self/fd").iterdir())
    with pytest.raises(MissingProgram):
        await Buildah(lab.paths, RegistryAccess()).run("version", bars=True)
    assert set(Path("/proc/self/fd").iterdir()) <= before

"""Cached steps do not run, and the cache never gives a stale image. The corpus has more kinds of change."""

import asyncio
import hashlib
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from compose.builds import Build
from deployer.builds import images as deploy_images
from deployer.builds.context_sync import LocalContext
from node_agent.images.assembly import Images
from node_agent.images.builds import operations
from node_agent.images.builds.operations import Operations
from node_agent.images.store.cache_use import KEPT_BUILDS
from node_agent.images.store.program import Buildah
from pyswarm.api.node_commands import BuildImage, ResolveImage, build_secret
from pyswarm.errors import Conflict, Invalid
from pyswarm.plumbing.concurrency import run_concurrently, until_first
from pyswarm.remote import node_client
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab, build_from_client, link_to, open_images
from tests.threaded_server import in_thread
from tests.unit.build_events import as_lines

pytestmark = pytest.mark.root

SHELL = "FROM scratch\nCOPY busybox /bin/sh\n"


@pytest.fixture
def executed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the kinds of the executed steps, and buildah's commands."""
    work: list[str] = []
    run, apply = Buildah.run, Operations.apply

    async def noting_command(self: Buildah, command: str, *arguments: str, **options: Any) -> str:
        work.append(f"buildah {command}")
        return await run(self, command, *arguments, **options)

    async def noting_step(self: Operations, operation: Any, *arguments: Any) -> None:
        work.append(type(operation).__name__)
        await apply(self, operation, *arguments)

    monkeypatch.setattr(Buildah, "run", noting_command)
    monkeypatch.setattr(Operations, "apply", noting_step)
    return work


def _request(lab: Lab, text: str, tag: str = "app", **options: Any) -> BuildImage:
    return BuildImage(context=str(lab.context), dockerfile_inline=text, tags=(tag,), **options)


async def _file(images: Images, name: str, tag: str = "app") -> str:
    return (await images.for_tasks.mount(await images.for_tasks.ensure(tag, "never", "")) / name).read_text()


async def test_only_the_steps_from_the_first_change_on_run(
    lab: Lab, images: Images, executed: list[str]
) -> None:
    text = f"{SHELL}ARG A\nCOPY app /app\nRUN read v </app; echo $A $v >/out\n"
    request = _request(lab, text, args={"A": "a"})
    (lab.context / "app").write_text("1\n")
    first = await build_from_client(lab, images, request)
    executed.clear()
    (lab.context / "unused").touch()
    lines: list[str] = []
    images = open_images(lab.paths)  # as after a restart
    assert await build_from_client(lab, images, request, lines.append) == first
    assert executed == []
    assert lines[-2:] == [f"STEP 5/5: {text.splitlines()[-1]}", "--> Using cache"]

    (lab.context / "app").write_text("2\n")
    lines.clear()
    await build_from_client(lab, images, request, lines.append)
    assert executed[:3] == ["Copy", "Run", "buildah pull"]
    assert [line for line in lines if line.startswith("STEP")] == [
        f"STEP {number}/5: {step}" for number, step in enumerate(text.splitlines(), 1)
    ]
    assert await _file(images, "out") == "a 2\n"

    (lab.context / "app").write_text("1\n")
    assert await build_from_client(lab, images, request) == first
    assert (await images.for_tasks.ensure("app", "never", "")).id == first
    await images.for_tasks.release([])
    await images.collection.cleaner.prune(all_images=True)
    assert not list(images.builds.mirrors.directory.iterdir())
    await build_from_client(lab, images, request)
    assert await _file(images, "out") == "a 1\n"


async def test_a_continued_stage_keeps_its_command_and_runs_no_trigger(lab: Lab, images: Images) -> None:
    text = 'FROM scratch\nCMD ["kept"]\nCOPY app /\nENTRYPOINT ["run"]\nONBUILD RUN false\n'
    for content, label in ("aa", "ba", "bb"):
        (lab.context / "app").write_text(content)
        image = await build_from_client(lab, images, _request(lab, text, labels={"l": label}))
        config = (await images.store.listing.inspect(image))["Config"]
        assert (config["Cmd"], config["OnBuild"], config["Labels"]) == (["kept"], ["RUN false"], {"l": label})


async def test_a_step_cannot_change_the_mirror(lab: Lab, images: Images) -> None:
    (lab.context / "app").write_text("original")
    with pytest.raises(Invalid, match="exit status 3"):
        await build_from_client(
            lab, images, _request(lab, f"{SHELL}RUN --mount=target=/c,rw echo x >/c/app && exit 3")
        )
    await build_from_client(lab, images, _request(lab, "FROM scratch\nCOPY app /"))
    assert await _file(images, "app") == "original"


async def test_concurrent_builds_run_a_common_step_once(
    lab: Lab, images: Images, executed: list[str]
) -> None:
    requests = [_request(lab, f"{SHELL}RUN echo {name} >/out", name) for name in "ab"]
    await asyncio.gather(*(build_from_client(lab, images, request) for request in requests))
    assert executed.count("Copy") == 1
    assert [await _file(images, "out", name) for name in "ab"] == ["a\n", "b\n"]


async def test_concurrent_builds_hash_a_common_stage_once(lab: Lab, images: Images, monkeypatch) -> None:
    digest = Mock(wraps=operations.copy_digest)
    monkeypatch.setattr(operations, "copy_digest", digest)
    text = f"{SHELL}RUN sleep 1\nFROM scratch\nCOPY --from=0 /bin /bin"
    requests = [_request(lab, text, name) for name in "abc"]
    await asyncio.gather(*(build_from_client(lab, images, request) for request in requests))
    trees = [call.args[1] for call in digest.call_args_list]
    assert len([tree for tree in trees if tree.identity]) == 1


async def test_stages_run_together_until_one_fails(lab: Lab, images: Images) -> None:
    text = """FROM scratch AS shell
        COPY busybox /bin/sh
        FROM shell AS failing
        RUN --mount=type=cache,target=/c until [ -e /c/started ]; do sleep 0.05; done; exit 3
        FROM shell
        RUN --mount=type=cache,target=/c touch /c/started; sleep 1000
        COPY --from=failing /bin /
    """
    lines: list[str] = []
    with pytest.raises(Invalid, match=r"^Dockerfile line 4: .*exit status 3"):
        await images.builds.builder.build(_request(lab, text), as_lines(lines.append))
    assert lines[-1].startswith("[2/3] STEP 2/2: RUN")
    assert len(await images.builds.cache.ids()) == 1
    assert not list(images.store.library.buildah.tmp.iterdir())


async def test_two_stages_share_a_step_even_without_the_cache(
    lab: Lab, images: Images, executed: list[str]
) -> None:
    text = "FROM scratch\nWORKDIR /a\nFROM scratch\nWORKDIR /a\nCOPY --from=0 /a /b\n"
    await images.builds.builder.build(_request(lab, text, no_cache=True), print)
    assert executed.count("MakeDirectory") == 1


async def test_the_base_of_a_running_build_is_not_removed(lab: Lab, images: Images) -> None:
    base = await images.builds.builder.build(_request(lab, SHELL, "base"), print)
    request, running = _request(lab, "FROM base\nRUN echo running; sleep 1000"), asyncio.Event()
    build = images.builds.builder.build(
        request, as_lines(lambda line: running.set() if line == "running" else None)
    )
    async with run_concurrently(build, running.wait()) as futures:
        await until_first(*futures)
        with pytest.raises(Conflict, match="a running build"):
            await images.collection.cleaner.remove("base")
        await images.collection.cleaner.prune(all_images=True)
    assert {"Deleted": f"sha256:{base}"} in await images.collection.cleaner.remove("base")


@pytest.mark.parametrize("origin", ["", "--from=all"])
async def test_only_selected_files_invalidate_a_copy(lab: Lab, images: Images, origin: str) -> None:
    request = _request(
        lab, f"FROM scratch AS all\nCOPY a /a\nFROM scratch\nCOPY {origin} --parents **/*.json /app"
    )
    (lab.context / "a").mkdir()
    (lab.context / "a/package.json").write_text("1")
    first = await build_from_client(lab, images, request)
    (lab.context / "a/main.js").touch()
    assert await build_from_client(lab, images, request) == first
    (lab.context / "a/package.json").write_text("22")
    await build_from_client(lab, images, request)
    assert await _file(images, "app/a/package.json") == "22"


async def test_a_selection_in_a_directory_of_the_node_follows_dockerignore(lab: Lab, images: Images) -> None:
    (lab.context / ".dockerignore").write_text("*\n!app*\n")
    for name in ("app", "app.md"):
        (lab.context / name).touch()
    await images.builds.builder.build(
        _request(lab, "FROM scratch\nCOPY busy* /\nCOPY --exclude=*.md . /"), print
    )
    root = await images.for_tasks.mount(await images.for_tasks.ensure("app", "never", ""))
    assert [path.name for path in root.iterdir()] == ["app"]


async def test_a_download_is_verified_and_cached_by_its_checksum(lab: Lab, images: Images) -> None:
    checksum = hashlib.sha256(b"right").hexdigest()
    handler = partial(SimpleHTTPRequestHandler, directory=lab.directory)
    with in_thread(ThreadingHTTPServer(("127.0.0.1", 0), handler)) as server:
        url = f"http://me:secret@127.0.0.1:{server.server_port}/tool?v=1"
        request = _request(lab, f"FROM scratch\nADD --checksum=sha256:{checksum} {url} /opt/")
        (lab.directory / "tool").write_text("wrong")
        with pytest.raises(Invalid, match="digest mismatch"):
            await images.builds.builder.build(request, print)
        (lab.directory / "tool").write_text("right")
        first = await images.builds.builder.build(request, print)
    assert await images.builds.builder.build(request, print) == first
    assert await _file(images, "opt/tool") == "right"


async def test_concurrent_builds_take_turns_with_a_locked_cache(lab: Lab, images: Images) -> None:
    step = "RUN --mount=type=cache,target=/c,sharing=locked mkdir /c/held && sleep 1 && rmdir /c/held"
    await asyncio.gather(
        *(
            images.builds.builder.build(_request(lab, f"{SHELL}{step} && echo {tag} >/out", tag), print)
            for tag in "xy"
        )
    )
    assert [await _file(images, "out", tag) for tag in "xy"] == ["x\n", "y\n"]


async def test_a_deploy_builds_on_its_own_image_after_another_took_the_name(
    lab: Lab, images: Images, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, build_on = "FROM scratch\nCOPY <<E /target\n{}\nE\n", deploy_images.build_on

    async def after_staging(*arguments: Any) -> Any:
        await images.builds.builder.build(_request(lab, base.format("staging"), "base"), print)
        return await build_on(*arguments)

    monkeypatch.setattr(deploy_images, "build_on", after_staging)
    build = partial(Build, context=str(lab.context), args={}, labels={}, additional_contexts={}, secrets={})
    builds = [
        build(service="base", image="base", dockerfile_inline=base.format("live")),
        build(
            service="app",
            image="app",
            dockerfile_inline="FROM base AS base\nCOPY --from=extra /target /copied",
            additional_contexts={"extra": "docker-image://base:latest"},
        ),
    ]
    await deploy_images.build_images(link_to(images, lab.paths).client, builds, print, logins={})
    assert [await _file(images, name) for name in ("target", "copied")] == ["live\n", "live\n"]


@pytest.mark.parametrize("first", ['CMD ["x"]', "COPY busybo[x] /"])
async def test_the_cache_does_not_undo_a_build_without_cache(lab: Lab, images: Images, first: str) -> None:
    run = "RUN read v </proc/sys/kernel/random/uuid; echo $v >/out"
    await build_from_client(lab, images, _request(lab, SHELL, "base"))
    text, results = f'FROM base\n{first}\n{run}\nCOPY app /\nENTRYPOINT ["y"]\n', list[str]()
    for content, no_cache in (("1", False), ("1", True), ("22", False)):
        (lab.context / "app").write_text(content)
        await build_from_client(lab, images, _request(lab, text, no_cache=no_cache))
        results.append(await _file(images, "out"))
    assert results[0] not in results[1:]


@pytest.mark.parametrize("step", ["COPY *.js", "ADD *.js", "COPY [[]id].js", "COPY busybox *.js"])
async def test_a_wildcard_copies_names_with_brackets(lab: Lab, images: Images, step: str) -> None:
    for name in ("[id].js", "index.js"):
        (lab.context / name).write_text(name)
    await build_from_client(lab, images, _request(lab, f"FROM scratch\n{step} /w/\n"))
    assert await _file(images, "w/[id].js") == "[id].js"


async def test_pull_warns_of_a_base_that_was_built_here(lab: Lab, images: Images) -> None:
    lines: list[str] = []
    await build_from_client(lab, images, _request(lab, SHELL, "base"))
    await build_from_client(lab, images, _request(lab, "FROM base\n", pull=True), lines.append)
    assert any("base is not pulled" in line for line in lines)


@pytest.mark.parametrize("mirrored", [True, False])
async def test_an_outside_dockerfile_has_its_own_ignore_file(
    lab: Lab, images: Images, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mirrored: bool
) -> None:
    monkeypatch.setattr(LocalContext, "can_be_mirrored", mirrored)
    (tmp_path / "Outside").write_text("FROM scratch\nCOPY . /s\n")
    (tmp_path / "Outside.dockerignore").write_text("\\.env\n\\#*\\#\n\\[id\\]\n.dockerignore\n")
    context = tmp_path / "sources"
    context.mkdir()
    for name in (".env", "#a#", "[id]", "kept", ".dockerignore"):
        (context / name).write_text("kept")
    await build_from_client(
        lab, images, BuildImage(context=str(context), dockerfile="../Outside", tags=("app",))
    )
    root = await images.for_tasks.mount(await images.for_tasks.ensure("app", "never", ""))
    assert [path.name for path in (root / "s").iterdir()] == ["kept"]


async def test_a_build_that_stands_in_for_a_registry_has_a_warning(lab: Lab, images: Images) -> None:
    handler = partial(SimpleHTTPRequestHandler, directory=str(lab.context))
    with in_thread(server := ThreadingHTTPServer(("127.0.0.1", 0), handler)):
        name = f"127.0.0.1:{server.server_port}/app"
        await build_from_client(lab, images, _request(lab, SHELL, name))
        pin = await images.transfer.lookups.pin(name)
        local = await node_client.ask(
            link_to(images, lab.paths).client, ResolveImage(reference=name, local=True)
        )
    assert local["digest"] == pin.digest and not local.get("warning")
    assert "may be out of date" in pin.warning and pin.named_at


@pytest.mark.parametrize("mirrored", [True, False])
async def test_a_linked_dockerfile_has_its_own_ignore_file(lab, images, tmp_path, monkeypatch, mirrored):
    monkeypatch.setattr(LocalContext, "can_be_mirrored", mirrored)
    (context := tmp_path / "sources").mkdir()
    (context / "real").write_text("FROM scratch\nCOPY . /s\n")
    (context / "Dockerfile").symlink_to("real")
    (context / "Dockerfile.dockerignore").write_text(".env")
    (context / ".env").touch()
    await build_from_client(
        lab, images, BuildImage(context=str(context), dockerfile="Dockerfile", tags=("app",))
    )
    root = await images.for_tasks.mount(await images.for_tasks.ensure("app", "never", ""))
    assert (root / "s/real").exists() and not (root / "s/.env").exists()


async def test_the_dockerfile_is_relative_to_the_context(lab, images, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("api").mkdir()
    Path("Dockerfile").write_text("FROM scratch\nCOPY . /\n")
    request = BuildImage(context="api", dockerfile="Dockerfile", tags=("app",))
    with pytest.raises(Invalid, match="api/Dockerfile does not exist"):
        await build_from_client(lab, images, request)
    Path("Dockerfile").rename("api/Dockerfile")
    assert await build_from_client(lab, images, request)


async def test_a_secret_is_named_after_its_target(lab, images):
    text = f"{SHELL}\nRUN --mount=type=secret,target=/.npmrc read v </.npmrc; echo $v >/out\n"
    await build_from_client(lab, images, _request(lab, text, secrets=(build_secret(".npmrc", b"x"),)))
    assert await _file(images, "out") == "x\n"


async def test_services_that_share_a_repository_all_stay_cached(lab: Lab, images: Images) -> None:
    requests = [_request(lab, f"FROM scratch\nWORKDIR /{n}", f"app:{n}") for n in range(KEPT_BUILDS + 1)]
    ids = [await images.builds.builder.build(request, print) for request in requests]
    await images.collection.collector.remove_superseded_cache()
    assert len(await images.builds.cache.ids()) == len(requests)

    await images.store.library.buildah.run("rmi", ids[0])
    await images.collection.collector.remove_superseded_cache()
    assert len(await images.builds.cache.ids()) == KEPT_BUILDS


def _service(lab: Lab, name: str, text: str, **options: Any) -> Build:
    empty = {"args": {}, "labels": {}, "additional_contexts": {}, "secrets": {}}
    return Build(
        service=name, image=name, context=str(lab.context), dockerfile_inline=text, **empty, **options
    )


async def test_a_command_without_the_cache_runs_a_common_step_once(lab, images, executed) -> None:
    run = "RUN --mount=type=cache,target=/c"
    common = f"{SHELL}{run} test ! -e /c/filled && touch /c/filled\n"
    second = f"{common}{run} --mount=from=a,target=/a test -e /c/filled"  # starts when a is built
    builds = [_service(lab, "a", common, no_cache=True), _service(lab, "b", second, no_cache=True)]
    client = link_to(images, lab.paths).client
    client.nodes = AsyncMock(return_value=())
    for _ in range(2):
        executed.clear()
        await deploy_images.build_images(client, builds, print, logins={})
        assert (executed.count("Copy"), executed.count("Run")) == (1, 2)

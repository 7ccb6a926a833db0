"""Every build of the corpus gives the image that BuildKit gave, or is refused with an error that names the reason."""

import asyncio
import io
import json
import shutil
import subprocess
import tarfile
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from node_agent.images.assembly import Images
from node_agent.images.builds.commits import Commit
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from pyswarm.images.access import RegistryAccess
from tests.builds.corpus import CASES, FAILED, RECORDED, base_build, builds, describe
from tests.integration.image_lab import *  # noqa: F403  fixtures
from tests.integration.image_lab import Lab, build_from_client, open_images
from tests.integration.sandbox_builds import build_as_from_git
from tests.suites import parameters
from tests.threaded_server import in_thread
from tests.unit.build_events import as_lines

pytestmark = pytest.mark.root

IN_CI = {
    "expansion",
    "stages",
    "dockerignore",
    "mounts",
    "heredocs",
    "process-isolation",
}


@pytest.fixture(scope="module")
def base_archive(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("builds") / "base.tar"


async def _provide_base(lab: Lab, images: Images, archive: Path) -> None:
    """Build the image `base` for the first test, and load it for the others."""
    if await asyncio.to_thread(archive.exists):
        await images.transfer.archives.load(archive)
    else:
        await images.builds.builder.build(base_build(lab.directory / "base"), print)
        await images.transfer.archives.save(["base"], lab.directory / "base.tar")
        shutil.move(lab.directory / "base.tar", archive)


@pytest.mark.parametrize("title", parameters(CASES, extended=set(CASES) - IN_CI))
async def test_the_image_equals_buildkits(title: str, lab: Lab, images: Images, base_archive: Path) -> None:
    await _compare_with_buildkit(title, lab, images, base_archive, build_from_client)


@pytest.mark.parametrize("title", parameters(CASES, extended=set(CASES) - {"mounts", "heredocs"}))
async def test_a_sandboxs_image_equals_buildkits(
    title: str, lab: Lab, images: Images, base_archive: Path
) -> None:
    await _compare_with_buildkit(title, lab, images, base_archive, build_as_from_git)


async def test_a_preview_builds_on_a_loaded_image_but_not_on_a_deploys(lab, images, base_archive):
    await _provide_base(lab, images, base_archive)
    request, *_ = builds(CASES["heredocs"], lab.directory / "case")
    request = replace(request, network="none")
    await build_as_from_git(lab, images, request)
    shutil.rmtree(lab.paths.state / "sandboxes")
    await images.store.library.ownership.record_copy(images.store.library.get("base").id)
    with pytest.raises(Invalid, match="base"):
        await build_as_from_git(lab, images, request)


@pytest.mark.extended
async def test_a_sandbox_gets_no_image_that_another_stack_committed(lab, images, base_archive):
    await _provide_base(lab, images, base_archive)
    (upper := lab.directory / "upper").mkdir()
    commit = Commit(upper=upper, mounted=(), container="c", stack="blog", name="base")
    await images.builds.commits.commit(images.store.library.get("base").id, commit)
    request, *_ = builds(CASES["heredocs"], lab.directory / "case")
    with pytest.raises(Invalid, match="committed outside the stack"):
        await build_as_from_git(lab, images, replace(request, network="none", stack="shop"))
    await build_as_from_git(lab, images, replace(request, network="none", stack="blog"))


async def _compare_with_buildkit(title: str, lab: Lab, images: Images, base_archive: Path, build) -> None:
    case, recorded = CASES[title], iter(json.loads(RECORDED.read_text())[title])
    await _provide_base(lab, images, base_archive)
    differences: list[str] = []
    for number, request in enumerate(builds(case, lab.directory / "case")):
        if request.tags != ("result",):
            await images.builds.builder.build(request, print)
            continue
        expected = next(recorded)
        try:
            await build(lab, images, request)
        except Invalid as error:
            if expected != FAILED and case.get("refused", "\0") not in str(error):
                differences.append(f"build {number} failed: {error}")
        else:
            found = await _described(images, request)
            differences += [f"build {number}: {each}" for each in _differences(found, expected)]
    assert not differences, "\n".join(differences)
    assert next(recorded, None) is None, "the corpus has changed: run `make record-builds`"


async def test_steps_get_the_nodes_proxy_but_the_image_does_not(lab, base_archive, monkeypatch):
    monkeypatch.setenv("ftp_proxy", "inherited")
    images = open_images(lab.paths, access=RegistryAccess(proxy="http://127.0.0.1:1"))
    await _provide_base(lab, images, base_archive)
    text = """FROM base
        ARG HTTP_PROXY
        ENV COPIED=$HTTP_PROXY no_proxy=own
        RUN echo $HTTP_PROXY,$ftp_proxy,$no_proxy,$https_proxy
    """
    request = BuildImage(context=str(lab.context), dockerfile_inline=text, args={"HTTPS_PROXY": ""})
    lines: list[str] = []
    image_id = await images.builds.builder.build(request, as_lines(lines.append))
    assert "http://127.0.0.1:1,inherited,own," in lines
    assert "COPIED=" in (await images.store.listing.inspect(image_id))["Config"]["Env"]


async def test_an_unchanged_build_gives_the_same_image_after_a_restart(
    lab: Lab, images: Images, base_archive: Path
) -> None:
    await _provide_base(lab, images, base_archive)
    parent, request, *_ = builds(CASES["inherited-volume"], lab.directory / "case")
    await images.builds.builder.build(parent, print)
    assert await images.builds.builder.build(request, print) == await open_images(
        lab.paths
    ).builds.builder.build(request, print)
    assert sorted(image.names for image in await images.store.listing.list()) == [
        ("base:latest",),
        ("parent:latest",),
        ("result:latest",),
    ]


@pytest.mark.extended
async def test_a_mount_keeps_what_the_image_had_at_its_target(
    lab: Lab, images: Images, base_archive: Path
) -> None:
    await _provide_base(lab, images, base_archive)
    (lab.context / "input").write_text("mounted\n")
    text = """FROM base
        ARG WORD=kept
        RUN mkdir /apt && echo $WORD > /apt/list && echo $WORD > /file
        RUN --mount=type=cache,target=/apt,sharing=locked --mount=type=tmpfs,target=/tmp \\
            --mount=source=input,target=/file --mount=source=input,target=/tmp/inner --mount=target=/new \\
            touch /apt/cached /tmp/gone && ! touch /file && echo $WORD $(cat /file /tmp/inner) > /seen
        VOLUME /data
        RUN mkdir /late
        RUN --mount=type=cache,id=/apt,target=/late ls /late >> /seen
    """
    request, lines = BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("result",)), []
    image_id = await images.builds.builder.build(request, as_lines(lines.append))
    files = (await _described(images, request))["files"]
    assert files["/seen"] == r"0:0 644 'kept mounted mounted\ncached\n'"
    assert files["/apt/list"] == files["/file"] == r"0:0 644 'kept\n'"
    assert (files["/tmp"], files["/late"]) == ("0:0 1777 directory", "0:0 755 directory")
    assert not files.keys() & {"/new", "/apt/cached", "/tmp/gone", "/tmp/inner", "/dev/.pyswarm"}
    assert [line.split()[1] for line in lines if line.startswith("STEP ")] == [f"{n}/7:" for n in range(1, 8)]
    assert await images.builds.builder.build(request, print) == image_id


async def test_an_images_triggers_do_not_run_when_it_is_mounted(lab: Lab, images: Images) -> None:
    text = "FROM scratch\nCOPY Dockerfile /\nONBUILD COPY /etc/os-release /copied\nONBUILD RUN false\n"
    image_id = await images.builds.builder.build(
        BuildImage(context=str(lab.context), dockerfile_inline=text, tags=("a",)), print
    )
    root = await images.for_tasks.mount(await images.for_tasks.ensure("a", "never", ""))
    assert [path.name for path in root.iterdir()] == ["Dockerfile"]
    await images.for_tasks.release([image_id])
    await images.collection.cleaner.prune(all_images=True)
    assert (root / "Dockerfile").exists()
    assert [(image.id, image.containers) for image in await images.store.listing.list()] == [(image_id, 1)]
    (upper := lab.directory / "upper").mkdir()
    commit = Commit(upper=upper, mounted=(), container="c", stack="", instructions=("ONBUILD RUN true",))
    committed = await images.store.listing.inspect(await images.builds.commits.commit(image_id, commit))
    assert committed["Config"]["OnBuild"] == ["COPY /etc/os-release /copied", "RUN false", "RUN true"]


@pytest.mark.parametrize(
    "path", ["context.tar", "Dockerfile", "repository.git#main:sub", "repository.git?branch=main&subdir=sub"]
)
async def test_a_context_behind_a_url(path: str, lab: Lab, images: Images) -> None:
    served = lab.directory / "served"
    (served / "sub").mkdir(parents=True)
    (served / "sub" / "Dockerfile").write_text("FROM scratch\nARG V=v1\nLABEL version=${V#v}\n")
    script = (
        "git init -qb main && git add sub && git -c user.name=a -c user.email=a@b commit -qm first && "
        "git clone -q --bare . repository.git && git -C repository.git update-server-info && "
        "cp sub/Dockerfile . && tar cf context.tar Dockerfile"
    )
    await asyncio.to_thread(subprocess.run, ["sh", "-c", script], cwd=served, check=True)
    with in_thread(
        ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=served))
    ) as server:
        url = f"http://127.0.0.1:{server.server_port}/{path}"
        image_id = await images.builds.builder.build(BuildImage(context=url), print)
        if "?" in url:
            commit = (served / ".git/refs/heads/main").read_text()
            await images.builds.builder.build(BuildImage(context=f"{url}&checksum={commit[:12]}"), print)
            with pytest.raises(Invalid, match="checksum 0000000, but refs/heads/main is at"):
                await images.builds.builder.build(BuildImage(context=f"{url}&checksum=0000000"), print)
    assert (await images.store.listing.inspect(image_id))["Config"]["Labels"] == {"version": "1"}


def _differences(found: Mapping[str, Any], expected: Mapping[str, Any]) -> Iterator[str]:
    if expected == FAILED:
        yield "BuildKit fails"
        return
    for part in ("config", "files"):
        for name in sorted({*found[part], *expected[part]}):
            if found[part].get(name) != expected[part].get(name):
                yield f"{name} is {found[part].get(name)}, with BuildKit {expected[part].get(name)}"


async def _described(images: Images, request: BuildImage) -> Mapping[str, Any]:
    root = await images.for_tasks.mount(await images.for_tasks.ensure("result", "never", ""))
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.add(root, ".", filter=lambda member: None if member.name.startswith("./bin/") else member)
    data.seek(0)
    with tarfile.open(fileobj=data) as archive:
        return describe(await images.store.listing.inspect("result"), archive, request)

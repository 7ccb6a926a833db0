"""A project's builds get no file that it declares as a secret, and equal builds run once."""

import os
from pathlib import Path

import pytest

from compose.builds import Build, Builds
from compose.errors import Report
from compose.load import load_project
from deployer import events
from deployer.builds.context_sync import LocalContext
from deployer.builds.images import build_images
from deployer.builds.source_digests import digest_own_sources
from node_agent.command_exchange import on
from pyswarm.api import BuildEvent
from pyswarm.api.node_commands import BuildImage
from pyswarm.errors import Invalid
from tests.unit.deployer.mirroring_node import Node
from tests.unit.node_link import NodeLink

COMPOSE = """
services:
  web: {build: {context: .., additional_contexts: {extra: ../extra}, secrets: [npm]}}
  tool: {image: tool, profiles: [tools], secrets: [linked, folder, other]}
secrets:
  npm: {file: "./npm[1]*.txt"}
  linked: {file: ./link}
  folder: {file: ../keys}
  other: {file: ../extra/key}
  overridden: {file: ../production.txt}
"""
SECRETS = ("deploy/npm[1]*.txt", "target", "keys/a", "extra/key", "production.txt", "preview.txt")
OTHERS = ("deploy/npm1.txt", "extra/code", "key")


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def read_builds(*files: Path) -> list[Build]:
    project = load_project(files, environ={})
    builds = Builds(project, "shop", Report())
    return list(filter(None, map(builds.of, project.services)))


@pytest.fixture
def context(tmp_path: Path) -> Path:
    """A context above the Compose files, reached through a link."""
    write(
        tmp_path / "real",
        {
            **dict.fromkeys((*SECRETS, *OTHERS), "text"),
            "Dockerfile": "FROM scratch\nCOPY . /\nCOPY --from=extra . /\n",
            ".dockerignore": "*.yml\n!target\n!keys/a\n",
            "deploy/compose.yml": COMPOSE,
            "deploy/more.yml": "secrets: {overridden: {file: ../preview.txt}}",
        },
    )
    (tmp_path / "real/deploy/link").symlink_to("../target")
    (tmp_path / "project").symlink_to("real")
    return tmp_path / "project"


@pytest.fixture
def builds(context: Path) -> list[Build]:
    return read_builds(context / "deploy/compose.yml", context / "deploy/more.yml")


@pytest.mark.parametrize("is_mirrored", [True, False])
async def test_no_context_gets_a_secrets_file(builds, tmp_path, monkeypatch, is_mirrored) -> None:
    node, extra = Node(tmp_path), []
    build = node.build

    async def list_extra(request, *arguments, **options):
        extra.extend(os.listdir(request.additional_contexts["extra"]))  # noqa: PTH208
        return await build(request, *arguments, **options)

    monkeypatch.setattr(node, "build", list_extra)
    monkeypatch.setattr(LocalContext, "can_be_mirrored", is_mirrored)
    await build_images(node.link.client, builds, print, logins={})
    sent = {name for name, entry in node.seen[0].items() if entry.kind != "directory"}
    assert sent == {*OTHERS, "Dockerfile", ".dockerignore", "deploy/compose.yml", "deploy/more.yml"}
    assert extra == ["code"]


async def test_a_changed_secret_is_no_changed_source(context, builds) -> None:
    before = await digest_own_sources(builds[0])
    write(context, dict.fromkeys(SECRETS, "changed"))
    assert await digest_own_sources(builds[0]) == before
    write(context, {"key": "changed"})
    assert await digest_own_sources(builds[0]) != before


@pytest.mark.parametrize(("source", "is_secret"), [("deploy/link", True), ("keys/a", True), ("typo", False)])
async def test_copying_a_secret_names_the_cause(builds, source, is_secret) -> None:
    async def fail(request, exchange):
        exchange.report(BuildEvent(kind="failed", missing_source=source))
        raise Invalid("it does not exist")

    with pytest.raises(Invalid) as raised:
        await build_images(NodeLink(on(BuildImage, fail)).client, builds, print, logins={})
    assert (f"declares {source} as a secret" in str(raised.value)) == is_secret


async def test_a_directory_that_the_node_would_read_itself_may_hold_no_secret(tmp_path) -> None:
    build = "{context: 'https://example.invalid/a.git', additional_contexts: {extra: .}}"
    text = f"services: {{web: {{build: {build}}}}}\nsecrets: {{key: {{file: key}}}}"
    write(tmp_path, {"compose.yml": text, "key": "text"})
    with pytest.raises(Invalid, match=r"services\.web\.build: .* holds the secret .*/key"):
        await build_images(NodeLink({}).client, read_builds(tmp_path / "compose.yml"), print, logins={})


async def test_equal_builds_run_once_and_each_service_gets_its_image(tmp_path, monkeypatch) -> None:
    text = """
    services:
      child: {build: {dockerfile_inline: FROM worker}}
      web: {build: .}
      worker: {build: {context: ./, dockerfile: ./Dockerfile, tags: ["worker:1"]}, image: "worker:latest"}
      args: {build: {context: ., args: {A: b}}}
      fresh: {build: {context: ., no_cache: true}}
    """
    write(tmp_path / "shop", {"compose.yml": text, "Dockerfile": "FROM scratch\n"})
    node, requested, seen = Node(tmp_path), [], []
    monkeypatch.setattr(
        node, "digests_of", lambda _, names: requested.append(names) or dict.fromkeys(names, "digest")
    )
    builds = read_builds(tmp_path / "shop/compose.yml")
    digests = await build_images(node.link.client, builds, seen.append, logins={}, for_deploy=True)
    shared = ("shop-web:latest", "worker:latest", "worker:1")
    assert len(requested) == 4
    assert requested.index(shared) < requested.index(("shop-child:latest",))
    sources = {event.image: event.sources for event in seen if isinstance(event, events.BuildFinished)}
    assert {build.image for build in builds} == sources.keys() <= digests.keys()
    assert sources["worker:latest"] == await digest_own_sources(builds[2])

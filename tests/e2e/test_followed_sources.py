"""Following a tag in a real registry, and sandboxed builds from git, on one node."""

import json
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from node_agent.sandbox.jail import FIRST_ID
from tests import git_server
from tests.e2e.cluster import Cluster, busybox_context, until
from tests.e2e.contexts import context_of, remote_cli

pytestmark = [pytest.mark.e2e, pytest.mark.root]

TIMEOUT = 120.0
MANIFEST_TYPES = (
    "application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json"
)


def test_a_tag_in_a_registry_is_followed(shared: Cluster, registry, tmp_path) -> None:
    context, tag = busybox_context(tmp_path), f"{registry.address}/app:stable"
    base = (context / "Dockerfile").read_text()

    def push(command: str) -> None:
        (context / "Dockerfile").write_text(f"{base}CMD {command}\n")
        # A check would deploy a local build named `tag` before it is pushed, so the tag only moves in the registry.
        staged, manifests = f"{registry.address}/app:staged", f"http://{registry.address}/v2/app/manifests"
        shared.build(staged, context)
        shared.cli("image", "push", staged)
        shared.cli("image", "rm", "--force", staged)
        with urlopen(Request(f"{manifests}/staged", headers={"Accept": MANIFEST_TYPES})) as manifest:
            headers = {"Content-Type": manifest.headers["Content-Type"]}
            urlopen(Request(f"{manifests}/stable", manifest.read(), headers, method="PUT")).close()

    def history(*states: str) -> None:
        command = ("stack", "history", "--format", "{{.Trigger}}:{{.State}}", "app")
        try:
            until(
                lambda: shared.cli(*command).split()[::-1] == [*states], f"the history is {states}", TIMEOUT
            )
        except AssertionError as error:
            error.add_note(
                shared.cli("stack", "history", "app") + shared.cli("stack", "ps", "--no-trunc", "app")
            )
            raise

    web = {"image": tag, "init": True, "deploy": {"update_config": {"monitor": "2s"}}}
    (tmp_path / "compose.yml").write_text(
        json.dumps({"services": {"web": {**web, "x-pyswarm": {"auto_update": {"every": "10s"}}}}})
    )
    push("exec sleep 1000")
    shared.cli("stack", "deploy", "app", cwd=tmp_path)
    push("exit 3")
    history("deploy:succeeded", "image:failed", "rollback:succeeded")
    push("exec sleep 2000")
    history("deploy:succeeded", "image:failed", "rollback:succeeded", "image:succeeded")
    shared.cli("stack", "rm", "app")


@pytest.mark.extended
def test_the_repository_of_an_operator_is_built_in_their_sandbox(shared: Cluster, tmp_path) -> None:
    shared.cli("user", "create", "ci", "--role", "operator=boxed")
    home, image = context_of(shared, "ci", tmp_path), busybox_context(tmp_path)
    with git_server.serving(tmp_path / "boxed") as repository:
        (image / "busybox").rename(repository.directory / "busybox")
        dockerfile = (image / "Dockerfile").read_text() + "RUN cat /proc/self/uid_map > /uid_map\n"
        repository.push(
            "First", {"Dockerfile": dockerfile, "compose.yml": "services: {web: {build: ., init: true}}"}
        )
        deployed = remote_cli(home, "stack", "deploy", "--git", repository.url, "boxed")
    assert deployed.returncode == 0, deployed.stderr
    assert shared.cli("exec", "boxed_web.1", "cat", "/uid_map").split()[1] != "0"
    assert shared.cli("stack", "history", "--format", "{{.Author}}", "boxed").strip() == "Ann (via ci)"
    shared.cli("stack", "rm", "boxed")
    shared.cli("user", "rm", "ci")


@pytest.mark.extended
def test_an_administrators_repository_is_sandboxed_unless_it_is_privileged(shared: Cluster, tmp_path) -> None:
    """Its base image exists only on the node, and is built again between two deploys."""
    base = busybox_context(tmp_path)
    original = (base / "Dockerfile").read_text()

    def deployed(version: str, *options: str) -> list[str]:
        (base / "Dockerfile").write_text(f"{original}RUN echo {version} > /version\n")
        shared.build("house-base", base)
        done = shared.run_cli("stack", "deploy", "--git", repository.url, *options, "own")
        assert done.returncode == 0, done.stderr
        return shared.cli("exec", "own_web.1", "cat", "/version", "/uid_map").split()[:3]

    with git_server.serving(tmp_path / "own") as repository:
        files = {
            "Dockerfile": "FROM house-base\nRUN cat /proc/self/uid_map > /uid_map\n",
            "compose.yml": "services: {web: {build: ., init: true, deploy: {update_config: {monitor: 1s}}}}",
        }
        repository.push("First", files)
        assert deployed("one") == ["one", "0", str(FIRST_ID)]
        assert deployed("one") == ["one", "0", str(FIRST_ID)]
        assert shared.cli("stack", "history", "-q", "own").split() == ["1"], "the cache gave the same image"
        assert deployed("two") == ["two", "0", str(FIRST_ID)]
        assert deployed("two", "--privileged") == ["two", *Path("/proc/self/uid_map").read_text().split()[:2]]
    shared.cli("stack", "rm", "own")

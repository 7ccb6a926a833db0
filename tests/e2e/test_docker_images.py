"""Images and registries through Docker's clients: push, pull, login, private base images, save, load and stats."""

import json
import select
import socket
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from docker.errors import APIError, NotFound

from tests.compose.differ import oracle
from tests.e2e.cluster import DEADLINE, Cluster
from tests.e2e.conftest import Docker
from tests.integration.image_lab import LocalRegistry

pytestmark = pytest.mark.e2e


def _published(name: str) -> str:
    """The digest that a registry has for `host/repository:tag`."""
    host, _, rest = name.partition("/")
    repository, _, tag = rest.rpartition(":")
    accept = {"Accept": "application/vnd.docker.distribution.manifest.v2+json"}
    request = urllib.request.Request(f"http://{host}/v2/{repository}/manifests/{tag}", headers=accept)
    with urllib.request.urlopen(request, timeout=DEADLINE) as answer:
        return str(answer.headers["Docker-Content-Digest"])


def test_push_and_pull(shared: Cluster, command: Docker, registry: LocalRegistry) -> None:
    repository = f"{registry.address}/team/own"
    for tag in ("1", "2"):
        command("tag", "busybox", f"{repository}:{tag}")
    assert "digest: sha256:" in command("push", "--all-tags", repository)
    digest = _published(f"{repository}:1")
    assert f"1: digest: {digest}" in command("push", f"{repository}:1")
    known = ("image", "inspect", "--format", "{{json .RepoDigests}}", f"{repository}@{digest}")
    assert f"{repository}@{digest}" in json.loads(command(*known)), (
        "tools compare this digest with the registry's"
    )
    assert "Image is up to date" in command("pull", f"{repository}:1")
    command("rmi", f"{repository}:1", f"{repository}:2")
    assert f"Digest: {digest}\nStatus: Downloaded newer image for {repository}:1" in command(
        "pull", f"{repository}:1"
    )
    command("pull", "--all-tags", repository)
    assert sorted(command("images", "--format", "{{.Tag}}", repository).split()) == ["1", "2"]
    assert command("search", registry.address + "/own", "--format", "{{.Name}}") == repository
    command("pull", f"{repository}:3", code=1)
    command("rmi", f"{repository}:1", f"{repository}:2")


def test_a_registry_that_requires_a_login(
    shared: Cluster, command: Docker, locked_registry: LocalRegistry, tmp_path: Path
) -> None:
    name = f"{locked_registry.address}/private"
    command("tag", "busybox", name)
    command("push", name, code=1)
    command(
        "login", "--username", "alice", "--password-stdin", locked_registry.address, input="wrong", code=1
    )
    command("login", "--username", "alice", "--password-stdin", locked_registry.address, input="wonderland")
    command("push", name)
    command("rmi", name)
    (tmp_path / "Dockerfile").write_text(f"FROM {name}\nCMD true\n")
    made = command("build", "--quiet", "--tag", "onprivate", str(tmp_path))
    assert made == command("image", "inspect", "--format", "{{.Id}}", "onprivate")
    command("rmi", "onprivate", name)
    command("logout", locked_registry.address)
    command("pull", name, code=1)


def test_push_and_pull_progress_reaches_docker_py(library: Any, registry: LocalRegistry) -> None:
    name = f"{registry.address}/py"
    library.images.get("busybox").tag(name, "1")
    progress = list(library.images.push(name, tag="1", stream=True, decode=True))
    layers = {line["id"] for line in progress if line.get("status") == "Pushed"}
    assert progress[0]["status"] == f"The push refers to repository [{name}]"
    assert progress[-1]["aux"] == {
        "Tag": "1",
        "Digest": _published(f"{name}:1"),
        "Size": progress[-1]["aux"]["Size"],
    }
    assert layers
    assert progress[-1]["aux"]["Size"] > 0
    library.images.remove(f"{name}:1")
    progress = list(library.api.pull(name, tag="1", stream=True, decode=True))
    assert progress[0] == {"status": "Pulling from py", "id": "1"}
    assert len({line["id"] for line in progress if line.get("status") == "Already exists"}) == len(layers)
    library.images.remove(f"{name}:1")
    with pytest.raises(NotFound, match="manifest unknown"):
        library.images.pull(name, tag="2")
    with pytest.raises(APIError, match="cannot reach registry"):
        library.images.pull("127.0.0.1:1/x", tag="2")


def test_a_container_keeps_its_image_when_the_tag_moves(
    shared: Cluster, command: Docker, tmp_path: Path
) -> None:
    """Tools that update containers use this to find those that must be recreated."""
    (tmp_path / "Dockerfile").write_text("FROM busybox\nLABEL of=image\nENV A=1\n")
    old = command("build", "--quiet", "--tag", "moving", str(tmp_path))
    command("run", "--detach", "--name", "staying", "moving")
    (tmp_path / "Dockerfile").write_text("FROM busybox\nENV A=2\n")
    new = command("build", "--quiet", "--tag", "moving", str(tmp_path))
    assert old != new
    assert command("inspect", "--format", "{{.Image}} {{.Config.Image}}", "staying") == f"{old} moving"
    assert command("ps", "--quiet", "--filter", "label=of=image"), "a container inherits its image's labels"
    command("rm", "--force", "staying")
    command("rmi", "--force", old, new)


def test_a_build_on_a_user_defined_network(shared: Cluster, command: Docker, tmp_path: Path) -> None:
    """Uses the classic builder, because buildx itself rejects such networks."""
    (tmp_path / "Dockerfile").write_text("FROM busybox\nRUN wget -qO /got http://helper/\n")
    serving = "mkdir /w; echo from the helper > /w/index.html; exec httpd -f -h /w"
    command("network", "create", "building")
    command("run", "--detach", "--name", "helper", "--network", "building", "busybox", "sh", "-c", serving)
    for network in ("building", "container:helper"):
        command("build", "--no-cache", "--network", network, "--tag", "fetched", str(tmp_path))
        assert command("run", "--rm", "fetched", "cat", "/got") == "from the helper"
    with socket.create_server(("0.0.0.0", 0)) as on_the_node:
        connect = f"nc node {on_the_node.getsockname()[1]} -e true || true"
        (tmp_path / "Dockerfile").write_text(f"FROM busybox\nRUN {connect}\n")
        command("build", "--network", "building", "--add-host", "node:host-gateway", str(tmp_path))
        assert select.select([on_the_node], [], [], 0)[0], (
            "host-gateway is the node, not the build's loopback"
        )
    assert command("ps", "--all", "--format", "{{.Names}}") == "helper", "the builds leave no container"
    command("build", "--network", "nosuch", str(tmp_path), code=1)
    command("rm", "--force", "helper")
    command("network", "rm", "building")


def test_builds_by_buildx(shared: Cluster, command: Docker, tmp_path: Path) -> None:
    """A plain `docker build` with the buildx plugin creates an image in the cluster."""
    plugins = tmp_path / "docker" / "cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-buildx").symlink_to(oracle("docker-buildx"))
    context = tmp_path / "context"
    (context / "folder").mkdir(parents=True)
    (context / "folder" / "large").write_bytes(bytes(range(256)) * 4000)
    (context / "folder" / "empty").touch()
    (context / "folder" / "link").symlink_to("large")
    (context / "left out").touch()
    (context / ".dockerignore").write_text("left out\n")
    (context / "Dockerfile").write_text(
        "FROM busybox\nARG A=default\nCOPY . /context\n"
        "RUN --mount=type=secret,id=word cp /run/secrets/word /word && echo $A >> /word\n"
        "RUN ls /context /context/folder > /listed && test $(wc -c < /context/folder/link) = 1024000\n"
    )
    (tmp_path / "word").write_text("magic ")

    def build(*arguments: str, code: int = 0, input: str = "") -> str:
        return command("--config", str(plugins.parent), "build", *arguments, code=code, input=input)

    secret = f"id=word,src={tmp_path}/word"
    made = build("--quiet", "--tag", "byx", "--secret", secret, "--build-arg", "A=given", str(context))
    assert made == command("image", "inspect", "--format", "{{.Id}}", "byx")
    shown = command("run", "--rm", "byx", "cat", "/word", "/listed").split()
    assert shown == [
        "magic",
        "given",
        "/context:",
        "Dockerfile",
        "folder",
        "/context/folder:",
        "empty",
        "large",
        "link",
    ]
    assert build("--quiet", "-", input="FROM byx\nRUN <<EOF\ntrue\nEOF\n").startswith("sha256:")
    build("--tag", "failed", "-", input="FROM byx\nRUN exit 7\n", code=1)
    build("--output", str(tmp_path / "out"), str(context), code=1)
    command("rmi", "--force", "byx")

"""`--bind PATH=copy` fills a volume once, and a failed deploy leaves the stack as it was."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from deployer import loading
from deployer.binds.archive import archive
from deployer.binds.copying import UNFINISHED_LABEL, Copy, copied
from deployer.events import ignore
from pyswarm.api.node_commands import FillVolume
from pyswarm.client import Client
from pyswarm.errors import Conflict
from pyswarm.remote import node_client
from pyswarm.specs import STACK_LABEL
from tests.e2e.cluster import Cluster, busybox_context

pytestmark = [pytest.mark.root, pytest.mark.e2e]

VOLUME = "copy_bind-data"
COMPOSE = """
name: copy
services:
  db:
    image: bind-copy
    command: sleep 1000
    user: "70:71"
    stop_grace_period: 0s
    volumes: [./data:/data]
"""


@pytest.fixture(scope="module")
def cluster(shared: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Cluster:
    shared.build("bind-copy", busybox_context(tmp_path_factory.mktemp("image")))
    return shared


@pytest.fixture
def project(cluster: Cluster, tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "compose.yml").write_text(COMPOSE)
    (tmp_path / "data").mkdir()
    for name, uid in (("mine", 1000), ("theirs", 999)):
        (tmp_path / "data" / name).write_text(name)
        (tmp_path / "data" / name).chmod(0o640)
        os.chown(tmp_path / "data" / name, uid, uid)
    yield tmp_path
    cluster.cli("stack", "rm", "--detach=false", "copy", ok=False)
    cluster.cli("volume", "rm", VOLUME, ok=False)


def files(cluster: Cluster) -> list[str]:
    cluster.wait_running("copy_db", 1)
    return cluster.cli("exec", "copy_db.1", "sh", "-c", "cd /data && stat -c '%n %u:%g %a %s' *").splitlines()


def test_a_running_bind_is_converted_after_failed_attempts(cluster: Cluster, project: Path) -> None:
    cluster.cli("stack", "deploy", "--detach", "--bind", "./data=node", cwd=project)
    original = files(cluster)

    async def fail_to_submit(client: Client) -> None:
        copy = Copy("./data", str(project / "data"), VOLUME, "content")
        async with copied(client, loading.load(project / "compose.yml").specs, [copy], ignore):
            raise Conflict("the submit failed")

    with pytest.raises(Conflict, match="the submit failed"):
        cluster.ask(fail_to_submit)
    assert VOLUME not in cluster.cli("volume", "ls")
    assert files(cluster) == original

    # A client that is killed leaves this.
    cluster.cli("volume", "create", f"--label={UNFINISHED_LABEL}=true", f"--label={STACK_LABEL}=copy", VOLUME)
    assert "did not finish" in cluster.run_cli("stack", "deploy", "--bind", "./data=data", cwd=project).stderr

    cluster.cli("stack", "deploy", "--bind", "./data=copy", cwd=project)
    (project / "data" / "mine").unlink()
    assert files(cluster) == original == ["mine 1000:1000 640 4", "theirs 999:999 640 6"]


def test_the_uploading_users_files_go_to_the_containers_user(cluster: Cluster, project: Path) -> None:
    async def upload(client: Client) -> None:
        async def chunks():
            for chunk in archive({"content": str(project / "data")}):
                yield chunk

        await node_client.ask(client, FillVolume(name=VOLUME, uid=1000, gid=1000), data=chunks())

    cluster.ask(upload)
    with pytest.raises(Conflict, match="already exists"):
        cluster.ask(upload)
    cluster.cli("stack", "deploy", "--detach", "--bind", "./data=data", cwd=project)
    assert files(cluster) == ["mine 70:71 640 4", "theirs 999:999 640 6"]

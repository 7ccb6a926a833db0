"""A commit that nobody has asked for never harms data. A user who asks for it is asked in turn."""

import json
import re
from types import SimpleNamespace

import pytest

from pyswarm.objects import Channel, DatabaseFiles
from tests.unit.leader_parts import part
from tests.unit.manager.releases.git.git_stacks import connect, push_and_wait
from tests.unit.service_data import DATA, POSTGRES_16, image, postgres, report_content
from tests.unit.stack_releases import CRASH, history, service, specs, write

pytestmark = pytest.mark.needs("git")


@pytest.fixture
def swarm(git_manager):
    git_manager._call(lambda tx: tx.put(Channel(id="ops")))
    with part(git_manager, git_manager.parts.follower.run):
        yield git_manager


def files(db, volume=None, **others):
    return {"compose.yml": json.dumps({"services": {"db": db, **others}, "volumes": {"data": volume or {}}})}


@pytest.mark.parametrize(
    ("before", "after", "warning", "risk"),
    [
        (
            files(postgres(16)),
            files(postgres(17)),
            "`pyswarm database upgrade shop_db`",
            "database-version-mismatch",
        ),
        (
            files(service(1, volumes=[DATA])),
            files(service(2, volumes=[DATA])),
            "would start without the database",
            "database-left-behind",
        ),
        (
            files(postgres(16)),
            files(postgres(16), {"name": "blog_data"}),
            "would write to volume blog_data",
            "foreign-volume-written",
        ),
    ],
)
def test_a_commit_waits_for_a_user(swarm, repository, project, monkeypatch, before, after, warning, risk):
    write(project, {"db": postgres(16)}, volumes={"data": {}})
    swarm("stack", "deploy", "-p", "blog")
    repository.push("First", before)
    connect(swarm, repository, "--privileged")  # any other commit cannot name the volume of stack blog
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    running = specs(swarm)
    push_and_wait(swarm, repository, after)
    assert specs(swarm) == running
    [notice] = swarm.objects(lambda view: view.get(Channel, "ops")).outbox
    assert "is held back" in notice.title
    for text in (notice.body, swarm("why", "shop", code=None).stdout, swarm("status", "shop").stdout):
        text = " ".join(text.split())
        [command] = re.findall("`pyswarm (stack git deploy shop.*?)`", text)
        assert warning in text and f"--accept {risk}" in command

    terminal = SimpleNamespace(isatty=lambda: True)
    for module in "cli.consent", "cli.reply":
        monkeypatch.setattr(f"{module}.sys", SimpleNamespace(stdin=terminal, stderr=terminal))
    assert warning in swarm("stack", "git", "deploy", "shop", code=130).stderr
    assert specs(swarm) == running
    terminal.isatty = lambda: False
    swarm(*command.split())
    assert specs(swarm) != running


def test_an_automatic_rollback_keeps_the_version_that_has_converted_the_files(swarm, repository):
    def mysql(version):
        return service(image=image(f"mysql:{version}"), volumes=["data:/db"])

    repository.push("First", files(mysql("8.0"), web=service(1)))
    connect(swarm, repository)
    report_content(swarm, "shop_db", "/db", DatabaseFiles(engine="mysql", version="8.4.1"))
    push_and_wait(swarm, repository, files(mysql("8.4"), web=service(2, **CRASH)))
    assert specs(swarm)["shop_db"].task.container.image == image("mysql:8.4")
    assert specs(swarm)["shop_web"].task.container.image == service(1)["image"]
    report_content(swarm, "shop_db", "/db", DatabaseFiles(engine="mysql", version="9.7.1"))
    push_and_wait(swarm, repository, files(mysql("9.7") | CRASH, web=service(1)))
    assert "MySQL 8.4 cannot open" in history(swarm)[-1].rollback_refusal.text


def test_a_commit_with_a_new_image_starts_with_a_checkpoint(swarm, repository):
    repository.push("First", files(postgres(16), web=service(1)))
    connect(swarm, repository)
    report_content(swarm, "shop_db", DATA, POSTGRES_16)
    (data,) = swarm.objects(lambda view: list(view.volumes()))
    swarm.note(data, stored_on=data.node_id)
    swarm.played.answers["volume.checkpoint"] = {}
    push_and_wait(swarm, repository, files(postgres(16), web=service(2)))
    revision = history(swarm)[-1]
    assert (revision.state, revision.checkpoint.volumes) == ("succeeded", ("shop_data",))
    assert 0 < revision.checkpoint.at <= revision.applied_at

"""A deploy shows a note about how the stack is set up only when it is new. `stack plan` and `why` always do."""

import subprocess
from dataclasses import replace

import pytest

from manager.stacks import notes
from pyswarm.api.node_commands import PathStatus, ProbePaths
from pyswarm.objects import NodeState, StackOrder
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note, select_new
from tests.unit import stack_releases
from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, write

pytestmark = pytest.mark.needs("git")

OBSOLETE = '"version" is obsolete'
IGNORED = "what git ignores in ./theme"
ANONYMOUS = "anonymous volume at /var/www/html"
NODE_PATH = "/srv/dumps does not move"
CLUSTER_CA = "cluster's own CA"
PORT = "uses the container's port 80"
NOTES = {OBSOLETE, IGNORED, ANONYMOUS, NODE_PATH, CLUSTER_CA, PORT}


@pytest.fixture
def swarm(tmp_path):
    with running_with_domains(tmp_path / "run") as swarm:
        for node in stack_releases.NODES:
            swarm.note(node, status=replace(node.status, state=NodeState.READY))
        status = PathStatus(is_directory=True, has_content=True, identity="")
        swarm.played.answers[ProbePaths.verb] = {"/srv/dumps": status}
        yield swarm


def describe_nodes(swarm, **fields):
    for node in swarm.objects(lambda view: list(view.nodes())):
        swarm.note(node, description=replace(node.description, **fields))


def write_site(directory, version=1, dumps=("/srv/dumps:/dumps",), **more):
    web = service(
        version,
        container_name="wordpress",
        depends_on=["db"],
        ports=["8080:80"],
        volumes=["./uploads.ini:/etc/uploads.ini", "./theme:/theme"],
        **{"x-pyswarm": {"domains": ["shop.test"]}},
        **more,
    )
    write(directory, {"web": web, "db": service(volumes=list(dumps))}, name="shop", version="3")


@pytest.fixture
def site(swarm, project, monkeypatch):
    """An ordinary project in git. Only a running task reveals the `VOLUME` of the web server's image."""
    next_status = stack_releases._next_status

    def with_image_volume(task, now):
        status = next_status(task, now)
        if status is not None and task.service_name == "shop_web":
            return replace(status, image_volumes=("/var/www/html",))
        return status

    monkeypatch.setattr(stack_releases, "_next_status", with_image_volume)
    write_site(project)
    script = """
        mkdir theme && echo a | tee uploads.ini theme/index.php theme/debug.log && echo '*.log' > .gitignore &&
        git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm a
    """
    subprocess.run(script, shell=True, cwd=project, check=True)
    return project


def words(result):
    return " ".join(result.output.split())


def shown(result):
    assert all(words(result).count(note) <= 1 for note in NOTES), result.output
    return {note for note in NOTES if note in words(result)}


def assert_quiet(result):
    assert not shown(result) and "warning:" not in result.output and "note:" not in result.output, (
        result.output
    )


def test_only_the_first_deploy_shows_the_notes(swarm, site, tmp_path_factory):
    assert shown(swarm("stack", "deploy")) == NOTES
    assert_quiet(swarm("stack", "deploy"))
    write_site(site, environment=["DEBUG=1"])
    assert_quiet(swarm("stack", "deploy"))
    write_site(site, version=2)
    assert_quiet(swarm("stack", "deploy"))
    assert_quiet(swarm("stack", "rollback", "shop"))
    assert_quiet(swarm("stack", "deploy"))
    colleague = tmp_path_factory.mktemp("colleague")
    subprocess.run(["git", "clone", "-q", site, colleague], check=True)
    assert_quiet(swarm("stack", "deploy", "--detach", str(colleague)))


def test_plans_and_why_repeat_the_notes(swarm, site):
    swarm("stack", "plan")
    assert shown(swarm("stack", "deploy")) == NOTES
    assert shown(swarm("stack", "plan")) == NOTES
    assert shown(swarm("stack", "deploy", "--dry-run")) == NOTES
    assert shown(swarm("why", "shop", code=None)) == NOTES
    assert shown(swarm("why", "shop_db", code=None)) == {NODE_PATH}


def test_a_cause_that_returns_is_new(swarm, site):
    swarm("stack", "deploy")
    write_site(site, dumps=["/srv/dumps:/dumps:ro"])
    swarm("stack", "deploy")
    assert NODE_PATH not in shown(swarm("why", "shop", code=None))
    assert shown(swarm("stack", "rollback", "shop")) == {NODE_PATH}
    swarm("stack", "rm", "shop")
    write_site(site)
    assert shown(swarm("stack", "deploy")) == NOTES


def test_a_failed_first_deploy_leaves_its_closing_notes_to_the_next(swarm, site):
    write_site(site, environment=["CRASH=1"], restart="no")
    first = shown(swarm("stack", "deploy", code=1))
    write_site(site)
    assert shown(swarm("stack", "deploy")) == NOTES - first == {ANONYMOUS, CLUSTER_CA, PORT}


def test_warnings_about_the_deploy_itself_are_repeated(swarm, project):
    for version in (1, 2):
        write(project, {"web": service(version, environment=["A=${NOT_SET}"])})
        output = swarm("stack", "deploy", "-c", "compose.yml", "shop").stderr
        assert output.count('"NOT_SET" is not set') == 1


def test_a_note_is_identified_by_its_code_and_arguments():
    known = lasting_note(NoteCode.FREEZE_SLOW, "slow", volumes="a")
    other = lasting_note(NoteCode.FREEZE_SLOW, "slow", volumes="b")
    assert select_new([replace(known, text="reworded"), other, other], [known]) == [other]


def test_a_client_cannot_fill_the_store_with_notes(swarm):
    many = [lasting_note(NoteCode.SETTING_IGNORED, "x" * 10_000, key=number) for number in range(100)]
    swarm._call(lambda tx: notes.remember(tx, "shop", (), many))
    assert swarm.objects(lambda view: view.get(StackOrder, "shop")).project_notes == tuple(many[:3])


def test_the_advice_for_an_anonymous_volume_starts_with_keeping_its_data(swarm, site):
    output = swarm("stack", "deploy").stderr
    assert output.index("mount a named volume") < output.index("may discard") < output.index("keep_anonymous")


def bind(path, **settings):
    return {"type": "bind", "source": path, "target": path[1:], "x-pyswarm": settings}


@pytest.mark.parametrize(("path", "warned"), [("./uploads.ini", False), ("./theme", True)])
def test_only_a_directory_gets_the_note_about_freezes(swarm, site, path, warned):
    describe_nodes(swarm, volume_filesystem="ext4", volume_reflinks=False)
    write(site, {"db": service(volumes=[bind(path, copies=2)])}, name="shop")
    output = swarm("stack", "plan").stderr
    assert ("ext4" in output) == warned
    assert (f"{path}: ext4" in output and "`pyswarm why shop_bind-theme`" in output) == warned


def test_one_failover_setting_extends_to_binds_until_it_is_removed(swarm, site):
    def run(command, version=1, **settings):
        mounts = [bind("./data", **settings), "./theme:/theme", "./uploads.ini:/uploads.ini"]
        write(site, {"db": service(version, volumes=mounts)}, name="shop")
        return swarm("stack", command).output

    def failover_times():
        return swarm.objects(lambda view: [volume.spec.failover for volume in view.volumes()])

    settings = {"copies": 2, "failover": "1m"}
    assert "of ./data also apply to ./theme and ./uploads.ini" in run("plan", **settings)
    run("deploy", copies=2)
    output = run("deploy", 2, **settings)
    assert "no copies" not in output and "cannot take effect" not in output
    assert failover_times() == [60, 60, 60]
    assert "up to date" in run("deploy", 2, **settings)
    assert "~ volume" not in run("plan", 2, **settings)
    swarm("stack", "rollback", "shop")
    assert "`failover: false`" in run("deploy", copies=2)
    assert failover_times() == [60, 60, 60]
    run("deploy", copies=2, failover=False)
    assert failover_times() == [None, None, None]
    run("deploy", **settings)
    assert "no copies" not in run("deploy", copies=1)
    assert failover_times() == [None, None, None]

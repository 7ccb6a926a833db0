"""What `stack deploy` makes of relative bind mounts, against a real manager."""

import json
import shutil
import subprocess

import pytest

from deployer.binds import content, decisions, nodes
from pyswarm.rules.volumes.changed_files import UNTIL_CHANGED_LABEL
from tests.unit.deployer.binds.bind_projects import bind, create, deploy, mounts
from tests.unit.stack_releases import NODES, service, specs, write


def git(project, script):
    subprocess.run(f"git init -q && {script}", shell=True, cwd=project, check=True)


@pytest.mark.parametrize(
    ("mount", "files", "line"),
    [
        ("./data:/x", [], "./data: data in new volume shop_bind-data\n"),
        ("${PWD}/data/:/x", [], "./data: data in new volume shop_bind-data\n"),
        ("./data:/x", ["data/.gitkeep"], "./data: data in new volume shop_bind-data\n"),
        ("./.db:/x", [], "./.db: data in new volume"),
        ("~/media:/x", [], "~/media: data in new volume shop_bind-media-"),
        ("$HOME/media:/x", [], "~/media: data in new volume shop_bind-media-"),
        ("../shared:/x:ro", ["../shared/a"], "../shared: shipped read-only (1 file, 4B)"),
        (
            "./site:/x:ro",
            ["site/a", "site/geo.db", "site/.git/HEAD"],
            "./site: shipped read-only (2 files, 8B)",
        ),
        ("./site:/x", ["site/a"], "./site: shipped into new volume shop_bind-site (1 file"),
        ("./a.conf:/x", ["a.conf"], "./a.conf: shipped into new volume shop_bind-a.conf on each node"),
        ("./acme.json:/x", ["acme.json"], "./acme.json: shipped into new volume shop_bind-acme.json (1 file"),
    ],
)
def test_the_plan_shows_each_decision_and_a_second_deploy_changes_nothing(swarm, project, mount, files, line):
    create(project, *files)
    bind(project, web=[mount])
    assert line in swarm("stack", "plan", "-p", "shop").output
    deploy(swarm)
    assert str(project.parent) not in repr(specs(swarm))
    assert "is up to date" in deploy(swarm)


def test_an_absolute_path_in_the_project_is_a_path_on_the_nodes(swarm, project):
    create(project, "site/a")
    bind(project, web=[f"{project}/site:/x"])
    deploy(swarm)
    assert (mounts(swarm)["/x"].type, mounts(swarm)["/x"].source) == ("bind", f"{project}/site")


def test_an_edit_updates_only_the_services_that_see_it_and_rolls_back(swarm, project):
    create(project, "app/code")
    bind(project, web=["./app:/app"], db=["./app/db:/db"])
    swarm("stack", "deploy", "-p", "shop")
    web, db = mounts(swarm), mounts(swarm, "db")
    assert (db["/db"].source, db["/db"].volume_subpath) == (web["/app"].source, "content/db")
    create(project, "app/code", text="edited")
    assert "update the files at /app" in swarm("stack", "plan", "-p", "shop").stdout
    deploy(swarm)
    assert mounts(swarm) != web and mounts(swarm, "db") == db
    swarm("stack", "rollback", "shop")
    assert mounts(swarm) == web


def test_another_directory_deploys_the_same_mounts_even_without_the_files(swarm, project, tmp_path):
    create(project, "site/a", "site/b.conf", "a.conf")
    bind(project, web=["./site:/site", "./site/b.conf:/b.conf", "./a.conf:/a.conf:ro", "./data:/data"])
    deploy(swarm)
    assert "is up to date" in deploy(swarm, shutil.copytree(project, tmp_path / "copy"))
    output = deploy(swarm, shutil.copy(project / "compose.yml", tmp_path))
    assert "is up to date" in output and "the deployed files are kept" in output


@pytest.mark.parametrize(
    ("mount", "files", "message"),
    [
        ("./data:/x", ["data/pg/PG_VERSION"], "./data holds a database (pg/PG_VERSION)"),
        ("./data:/x:ro", ["data/ibdata1"], "./data holds a database"),
        ("./app.DB:/x", ["app.DB"], "./app.DB holds a database"),
        ("./nginx.conf:/etc/nginx.conf", [], "does not exist, and seems to be a file"),
        ("./Caddyfile:/x", [], "does not exist, and seems to be a file"),
        ("./link:/x:ro", ["../outside/key"], "outside the project"),
        ("./many:/x:ro", [f"many/{n}" for n in range(9)], "more than the 8 files"),
        (
            {"type": "bind", "source": "/srv", "target": "/x", "x-pyswarm": {"mode": "data"}},
            [],
            "relative bind",
        ),
    ],
)
def test_a_doubtful_path_is_refused_before_anything_changes(
    swarm, project, monkeypatch, mount, files, message
):
    monkeypatch.setattr(content, "MAX_FILES", 8)
    create(project, *files)
    (project / "link").symlink_to("../outside")
    bind(project, web=[mount])
    assert message in deploy(swarm, code=1)
    assert not specs(swarm) and not swarm.objects(lambda view: list(view.volumes()))


def test_a_directory_that_is_too_large_to_ship_names_that_limit(swarm, project, monkeypatch, on_nodes):
    monkeypatch.setattr(content, "MAX_FILES", 8)
    create(project, *(f"many/{n}" for n in range(9)))
    on_nodes[f"{project}/many"] = [nodes.Presence(NODES[0].id, "m1", True, True)]
    bind(project, web=["./many:/x:ro"])
    assert "it has more than the 8 files that a stack can ship, and" in deploy(swarm)


@pytest.mark.parametrize("mode", ["data", "files", "node"])
def test_a_choice_is_remembered_and_equals_the_key_on_the_mount(swarm, project, mode):
    create(project, "data/PG_VERSION")
    bind(project, web=["./data:/x"])
    deploy(swarm, "--bind", f"data/={mode}")
    mount = mounts(swarm)["/x"]
    assert (mount.type == "bind", bool(mount.bundle)) == (mode == "node", mode == "files")
    assert "is up to date" in deploy(swarm)
    bind(project, web=[{"type": "bind", "source": "./data", "target": "/x", "x-pyswarm": {"mode": mode}}])
    assert "is up to date" in deploy(swarm)


def test_data_stays_data_after_a_local_run_and_a_removal(swarm, project):
    bind(project, web=["./data:/x"])
    deploy(swarm)
    before = mounts(swarm)
    swarm("stack", "rm", "shop")
    create(project, "data/upload.jpg")
    assert "first deployed as data" in deploy(swarm)
    assert mounts(swarm) == before
    assert "may hold newer data" in deploy(swarm, "--bind", "./data=copy", code=1)


@pytest.mark.needs("git")
def test_ignored_files_stay_behind_and_committed_ones_follow(swarm, project):
    create(project, "data/PG_VERSION", "app/code", "app/local.sqlite")
    bind(project, web=["./data:/data", "./app:/app", "./plugins:/plugins"])
    git(project, r"printf 'data\n*.sqlite\n' > .gitignore")
    output = deploy(swarm)
    assert "what git ignores in ./data is not sent" in output and "shop_bind-app (1 file" in output
    create(project, "plugins/one")
    git(project, "git add plugins")
    deploy(swarm)
    assert {target for target, mount in mounts(swarm).items() if mount.bundle} == {"/app", "/plugins"}


def test_binding_a_parent_or_a_child_later_keeps_the_data_in_sight(swarm, project):
    bind(project, db=["./data/db:/db"])
    deploy(swarm)
    volume = mounts(swarm, "db")["/db"].source
    bind(project, db=["./data/db:/db"], backup=["./data:/all:ro"], logs=["./data/db/log:/log:ro"])
    deploy(swarm)
    assert mounts(swarm, "db")["/db"].source == mounts(swarm, "backup")["/all/db"].source == volume
    log = mounts(swarm, "logs")["/log"]
    assert (log.source, log.volume_subpath) == (volume, "content/log")


def test_the_working_directory_does_not_choose_the_volume_but_the_path_does(swarm, project, monkeypatch):
    bind(project, web=["${PWD}/data:/x"])
    deploy(swarm, project)
    monkeypatch.setenv("PWD", str(project.parent))
    assert "is up to date" in deploy(swarm, project / "compose.yml")
    bind(project, web=["./renamed:/x"])
    assert "new volume shop_bind-renamed" in deploy(swarm, "--accept", "data-left-in-volume")


def test_an_existing_bind_is_kept_from_any_directory(swarm, project, tmp_path):
    bind(project, web=[f"{project}/data:/x"])
    deploy(swarm)
    bind(project, web=["./data:/x"])
    for directory in (project, shutil.copytree(project, tmp_path / "copy")):
        output = deploy(swarm, directory)
        assert "is up to date" in output and f"stays a bind mount of {project}/data" in output


@pytest.mark.parametrize(
    ("files", "is_local", "kind"),
    [
        ([], False, "bind"),
        (["data/a"], False, "bind"),
        (["data/ibdata1"], True, "bind"),
        (["data/a"], True, "volume"),
    ],
)
def test_content_on_a_node_is_never_left_behind(swarm, project, on_nodes, files, is_local, kind):
    create(project, *files)
    presence = nodes.Presence(node_id=NODES[0].id, hostname="one", has_content=True, is_local=is_local)
    on_nodes[f"{project}/data"] = [presence]
    bind(project, web=["./data:/x"])
    deploy(swarm)
    assert mounts(swarm)["/x"].type == kind


@pytest.mark.parametrize("access", ["rw", "ro"])
def test_a_writable_directory_that_prevents_start_first_gets_a_warning(swarm, project, access):
    create(project, "site/a")
    write(
        project,
        {"web": service(volumes=[f"./site:/x:{access}"], deploy={"update_config": {"order": "start-first"}})},
    )
    assert ("shop_web updates stop-first" in deploy(swarm)) == (access == "rw")


def test_replicas_share_one_database_file(swarm, project):
    create(project, "app.db", text="")
    write(project, {"web": service(volumes=["./app.db:/app.db"], deploy={"replicas": 2})})
    plan = swarm("stack", "plan", "-p", "shop").output
    assert "new volume shop_bind-app.db" in plan and "on each node" not in plan


@pytest.mark.parametrize("access", ["rw", "ro"])
def test_a_file_in_a_bound_directory_is_the_same_file(swarm, project, access):
    create(project, "data/app.db", text="")
    bind(project, web=["./data:/data"], backup=[f"./data/app.db:/app.db:{access}"])
    assert "separate" not in deploy(swarm)
    file = mounts(swarm, "backup")["/app.db"]
    assert (file.source, file.volume_subpath) == (mounts(swarm)["/data"].source, "content/app.db")
    assert "is up to date" in deploy(swarm)


@pytest.mark.parametrize(("access", "remedy"), [("rw", "volume rm"), ("ro", "--bind ./data/a.json=files")])
def test_a_file_that_was_deployed_separately_keeps_both_copies(swarm, project, monkeypatch, access, remedy):
    create(project, "data/a.json")
    bind(project, web=["./data:/data"], backup=[f"./data/a.json:/a.json:{access}"])
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(decisions, "_may_join_directory", lambda *_: False)
        deploy(swarm)
    assert "is up to date" in deploy(swarm)
    output = deploy(swarm, "--dry-run")
    assert "separate from its copy in ./data" in output and remedy in output
    deploy(swarm, "--bind", "./data/a.json=files")
    assert (mounts(swarm, "backup")["/a.json"].source == "shop_bind-data") == (access == "ro")


@pytest.mark.parametrize(("outer", "mode"), [("rw", "global"), ("ro", "replicated")])
def test_the_plan_names_a_file_that_cannot_be_shared(swarm, project, outer, mode):
    create(project, "data/a.json")
    agent = service(volumes=["./data/a.json:/a.json"], deploy={"mode": mode})
    write(project, {"web": service(volumes=[f"./data:/data:{outer}"]), "agent": agent})
    assert "./data/a.json is separate from its copy in ./data" in swarm("stack", "plan", "-p", "shop").output


@pytest.mark.parametrize(
    ("first", "second", "warned"),
    [("../media", "../media", True), ("../media", "../media/tv", True), ("./media", "./media", False)],
)
def test_stacks_are_told_that_they_do_not_share_an_outside_path(swarm, project, first, second, warned):
    bind(project, web=[f"{first}:/x"])
    swarm("stack", "deploy", "-d", "-p", "films")
    bind(project, web=[f"{second}:/x"])
    assert ("not shared with stack films" in deploy(swarm)) == warned


@pytest.mark.parametrize("per_node", [True, False])
def test_a_drain_names_a_writable_file_that_stays_behind(swarm, project, per_node):
    create(project, "app.conf")
    settings = {"x-pyswarm": {"per_node": per_node}}
    bind(project, web=[{"type": "bind", "source": "./app.conf", "target": "/x", **settings}])
    swarm("stack", "deploy", "-p", "shop")
    host = swarm("service", "ps", "--format", "{{.Node}}", "shop_web").stdout.split()[0]
    output = swarm("node", "update", "--availability", "drain", host).output
    assert ("changes that it made to ./app.conf" in output) == per_node


CONF = "./app.conf:/x"


@pytest.mark.parametrize(
    ("services", "follows"),
    [
        ({"web": service(volumes=[CONF])}, True),
        ({"web": service(volumes=[CONF], deploy={"replicas": 2})}, False),
        ({"web": service(volumes=[CONF]), "other": service(volumes=[CONF])}, False),
        ({"web": service(volumes=[CONF, "data:/data"])}, False),
        ({"web": service(volumes=[CONF, "./log:/l"]), "db": service(volumes=["./log:/l", "data:/d"])}, False),
    ],
)
def test_a_changed_file_is_to_follow_its_only_user_unless_that_fails_over(swarm, project, services, follows):
    create(project, "app.conf")
    write(project, services, volumes={"data": {"x-pyswarm": {"copies": 2, "failover": "1m"}}})
    deploy(swarm)
    labels = swarm.objects(lambda view: {v.spec.name: v.spec.labels for v in view.volumes()})
    assert (UNTIL_CHANGED_LABEL in labels["shop_bind-app.conf"]) == follows


@pytest.mark.parametrize("policy", ["keep", "replace"])
def test_an_option_settles_the_conflicts_of_one_edit(swarm, project, policy):
    create(project, "site/a")
    bind(project, web=["./site:/x"])
    deploy(swarm, "--bind", f"site={policy}")
    assert mounts(swarm)["/x"].on_conflict == policy
    assert "is up to date" in deploy(swarm)
    create(project, "site/a", text="edited")
    deploy(swarm)
    assert mounts(swarm)["/x"].on_conflict == ""


def bind_device(project, device, **volume):
    volume["driver_opts"] = {"type": "none", "o": "bind", "device": device}
    text = json.dumps({"services": {"web": service(volumes=["data:/x"])}, "volumes": {"data": volume}})
    (project / "compose.yml").write_text(text)


@pytest.mark.parametrize(("device", "volume"), [("./data", {"driver": "local"}), ("${PWD}/data", {})])
def test_a_device_in_the_project_is_a_relative_bind(swarm, project, device, volume):
    bind_device(project, device, **volume)
    assert "./data: data in new volume shop_bind-data" in deploy(swarm)
    assert "is up to date" in deploy(swarm)


def test_a_device_in_the_project_keeps_its_volumes_settings(swarm, project):
    bind_device(project, "./data", driver="local", **{"x-pyswarm": {"copies": 2, "failover": "1m"}})
    deploy(swarm)
    (spec,) = swarm.objects(lambda view: [volume.spec for volume in view.volumes()])
    assert (spec.name, spec.copies, spec.failover) == ("shop_bind-data", 2, 60)


def test_a_device_that_stays_on_its_node_cannot_have_copies(swarm, project):
    bind_device(project, f"{project}/data", driver="local")
    deploy(swarm)
    bind_device(project, "./data", driver="local", **{"x-pyswarm": {"copies": 2}})
    assert "not supported" in swarm("stack", "deploy", "-p", "shop", code=1).stderr


def test_a_device_that_is_in_use_stays_and_is_warned_about(swarm, project):
    bind_device(project, f"{project}/data", driver="local")
    assert f"{project}/data does not move" in swarm("stack", "deploy", "-p", "shop").output
    bind_device(project, "./data", driver="local")
    assert "is up to date" in deploy(swarm)
    host = swarm("service", "ps", "--format", "{{.Node}}", "shop_web").stdout.split()[0]
    assert "shop_web cannot run until" in swarm("node", "update", "--availability", "drain", host).output


@pytest.mark.parametrize(
    ("form", "shared", "deployed", "drained"),
    [
        (["-p", "shop"], False, "so the service stays on one node", "cannot run until"),
        (["-c", "compose.yml", "shop"], False, "may start on an empty directory", "leaves /srv/db behind"),
        (["-p", "shop"], True, "", ""),
    ],
)
def test_a_deploy_and_a_drain_say_what_becomes_of_a_node_path(
    swarm, project, form, shared, deployed, drained
):
    write(project, {"web": service(volumes=["/srv/db:/x"], **{"x-pyswarm": {"shared_binds": shared}})})
    output = swarm("stack", "deploy", "-d", *form).output
    assert deployed in output and ("does not move" in output) != shared
    task = swarm.wait_for(lambda view: next((t for t in view.tasks() if t.status.started_at), None))
    output = swarm("node", "update", "--availability", "drain", task.node_id).output
    assert drained in output and ("/srv/db" in output) != shared


def test_dockers_form_warns_of_a_writable_bind_that_several_nodes_have(swarm, project, on_nodes):
    on_nodes[f"{project}/data"] = [nodes.Presence(node.id, node.id, False, False) for node in NODES]
    bind(project, web=["./data:/x"])
    assert (
        "data does not move with its tasks"
        in swarm("stack", "deploy", "-d", "-c", "compose.yml", "shop").output
    )

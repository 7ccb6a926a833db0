"""The forms of `stack deploy` and `stack plan`: which files they read, and how they name the stack."""

import re
import shutil
import subprocess

import pytest

from pyswarm.transport.rpc import Peer

WEB = "services: {web: {image: app}}\n"


def create(directory, text=WEB, name="compose.yml"):
    directory.mkdir(parents=True, exist_ok=True)
    (directory / name).write_text(text)
    return directory


def restart_conditions(swarm):
    return swarm.objects(lambda view: {s.spec.name: s.spec.task.restart.condition for s in view.services()})


def deploy(swarm, *arguments, code=0):
    return swarm("stack", "deploy", "-d", *map(str, arguments), code=code)


@pytest.mark.parametrize(
    ("arguments", "header", "stack"),
    [
        ("compose.yml", "", "myshop"),
        ("", "", "myshop"),
        (".", "", "myshop"),
        ("-c compose.yml", "", "myshop"),
        ("compose.yml", "name: store\n", "store"),
        ("-p other compose.yml", "name: store\n", "other"),
        ("-c compose.yml given", "name: store\n", "given"),
        ("./blog", "", "blog"),
        ("blog/..", "", "myshop"),
        ("blog/compose.yml", "", "blog"),
    ],
)
def test_the_stack_is_named_like_a_compose_project(swarm, project, monkeypatch, arguments, header, stack):
    monkeypatch.chdir(create(project / "My Shop", header + WEB))
    create(project / "My Shop/blog")
    assert f"+ service {stack}_web" in swarm("stack", "plan", *arguments.split()).stdout
    assert (
        f"compose.yml for stack {stack} on this machine's cluster" in deploy(swarm, *arguments.split()).stderr
    )
    assert list(restart_conditions(swarm)) == [f"{stack}_web"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("./empty", "no Compose file in empty"),
        ("compsoe.yml", "compsoe.yml: no such file"),
        ("compose.yml shop", "-p shop compose.yml"),
        ("-p a b", "both -p a and b"),
    ],
)
def test_wrong_arguments_deploy_nothing(swarm, project, arguments, message):
    (create(project) / "empty").mkdir()
    result = deploy(swarm, *arguments.split(), code=None)
    assert result.exit_code and message in result.stderr
    assert not restart_conditions(swarm)


def test_an_override_file_is_used_or_mentioned(swarm, project):
    create(create(project), "services: {extra: {image: app}}", "compose.override.yml")
    assert "compose.override.yml is not used" in deploy(swarm, "-p", "a", "compose.yml").stderr
    assert "is not used" not in deploy(swarm, "-p", "b").stderr
    assert sorted(restart_conditions(swarm)) == ["a_web", "b_extra", "b_web"]


def test_a_derived_name_does_not_take_over_another_project(swarm, project):
    deploy(swarm, create(project / "shop/app"))
    other = create(project / "blog/app", "services: {web: {image: app, restart: always}}")
    assert "add `-p app`" in deploy(swarm, other, code=1).stderr
    assert restart_conditions(swarm) == {"app_web": "on-failure"}
    deploy(swarm, "-p", "app", other)
    deploy(swarm, other)
    assert restart_conditions(swarm) == {"app_web": "any"}


def test_a_copy_is_the_same_project_unless_its_variables_differ(swarm, project):
    deploy(swarm, first := create(project / "one/app"))
    assert f"last deployed from {first}" in deploy(swarm, shutil.copytree(first, project / "two/app")).stderr
    deploy(swarm, create(create(project / "three/app"), "CUSTOMER=3", ".env"), code=1)


def test_a_clone_is_the_same_project_but_a_sibling_in_the_repository_is_not(swarm, project):
    create(project / "repo/shop/docker")
    create(project / "repo/blog/docker", WEB + "# blog")
    script = "git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm a && git clone -q . ../clone"
    subprocess.run(script, shell=True, cwd=project / "repo", check=True)
    deploy(swarm, project / "repo/shop/docker")
    deploy(swarm, project / "repo/blog/docker", code=1)
    deploy(swarm, create(project / "clone/shop/docker", WEB + "# edited"))


@pytest.mark.parametrize(
    ("first", "second", "default"),
    [
        ("-p s", "-c compose.yml s", "on-failure"),
        ("s", "-c compose.yml s", "on-failure"),
        ("-c compose.yml s", "s", "any"),
        ("-c compose.yml s", "-p s", "any"),
    ],
)
def test_the_first_deploy_decides_the_restart_default(swarm, project, first, second, default):
    create(project, "services: {seed: {image: app}, web: {image: app, deploy: {replicas: 1}}}")
    deploy(swarm, *first.split())
    assert "is up to date" in deploy(swarm, *second.split()).stdout
    assert restart_conditions(swarm) == {"s_seed": default, "s_web": "any"}


@pytest.mark.parametrize(("length", "code"), [(63, 0), (64, 1)])
def test_the_stacks_name_does_not_count_towards_the_length_of_a_service_name(swarm, project, length, code):
    deploy(swarm, create(project, WEB.replace("web", "w" * length)), code=code)
    assert len(restart_conditions(swarm)) == 1 - code


def test_a_stack_without_the_implicit_restart_label_is_up_to_date(swarm, project, monkeypatch):
    create(project, "services: {seed: {image: app, command: seed --all, environment: {B: b, A: a}}}")
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("deployer.defaults._with_implicit_restart", lambda spec, *_, **__: spec)
        deploy(swarm, "-p", "s")
    assert "is up to date" in deploy(swarm, "-p", "s").stdout


def become_viewer(callers, swarm):
    swarm("user", "create", "vera", "--role", "viewer")
    (vera,) = swarm.objects(lambda view: view.cluster.users)
    callers.append(Peer("user", vera.id))


def test_a_viewer_can_plan_although_the_deployed_files_are_hidden(callers, swarm, project):
    deploy(swarm, app := create(project / "app"))
    become_viewer(callers, swarm)
    assert "nothing to do" in swarm("stack", "plan", str(app)).stdout
    create(app, "services: {web: {image: other}}")
    assert "deployer role" in deploy(swarm, app, code=5).stderr


@pytest.mark.parametrize(
    ("setting", "generate", "can_plan"),
    [
        ("environment: ['PASSWORD=${PASSWORD}']", "[PASSWORD]", True),
        ("environment: ['PASSWORD=${PASSWORD}']", "[]", True),
        ("environment: ['PASSWORD=${PASSWORD:?}']", "[]", True),
        ("stop_grace_period: '${PASSWORD}'", "[]", False),
    ],
)
def test_a_viewer_is_not_told_that_a_stored_variable_has_no_value(
    callers, swarm, project, setting, generate, can_plan
):
    web = f"{{image: app, {setting}, volumes: ['data:/data']}}"
    text = f"services: {{web: {web}}}\nvolumes: {{data: }}\nx-pyswarm: {{generate: {generate}}}"
    swarm("stack", "env", "set", "app", "PASSWORD=12345678s")
    deploy(swarm, app := create(project / "app", text))
    become_viewer(callers, swarm)
    plan = swarm("stack", "plan", str(app), code=0 if can_plan else 1)
    for result in (deploy(swarm, app, code=5 if can_plan else 1), plan):
        assert "may not deploy stack app" in result.stderr
        assert not re.search("no value|not set|missing|generate|stack env", result.stderr)
    assert ("nothing to do" in plan.stdout) == can_plan


@pytest.mark.parametrize("viewer", [(), ("--role", "viewer")])
def test_an_operator_of_another_stack_is_told_that_he_may_not_deploy(callers, swarm, project, viewer):
    text = """
    services: {db: {image: app, secrets: [password], volumes: ['data:/data']}}
    volumes: {data: }
    secrets: {password: {environment: PASSWORD}}
    x-pyswarm: {generate: [PASSWORD]}
    """
    deploy(swarm, app := create(project / "app", text))
    swarm("user", "create", "bob", "--role", "operator=staging", *viewer)
    callers.append(Peer("user", swarm.objects(lambda view: view.cluster.users[0].id)))
    error = deploy(swarm, app, code=5).stderr
    assert "may not deploy stack app" in error and "generate" not in error
    assert "bob may not" in error.splitlines()[-2]


def test_a_viewer_learns_which_variables_changed_but_cannot_reveal_them(callers, swarm, project):
    file = "name: app\nservices: {{web: {{image: app, command: [run, a], environment: [A=1, B={}]}}}}"
    for value in ("old", "new"):
        deploy(swarm, app := create(project / "app", file.format(value)))
    become_viewer(callers, swarm)
    assert "~ service app_web\n    change variable B\napp: 1" in swarm("stack", "diff", "app").stdout
    plan = swarm("stack", "plan", str(app))
    assert "nothing to do" in plan.stdout and "does not compare values" in plan.stderr
    for command in (("plan", str(app)), ("diff", "app")):
        assert "requires the operator role" in swarm("stack", *command, "--reveal", code=5).stderr


@pytest.mark.parametrize(
    ("setting", "value", "path"),
    [
        ("image: app, environment: {GREETING: '${X:-}'}", "Hello", "env.GREETING"),
        ("image: app, environment: {GREETING: '${X:-Hello}'}", "", "env.GREETING"),
        ("image: 'app:${X:-latest}'", "v2", "image"),
        ("image: app, deploy: {replicas: '${X:-1}'}", "3", "mode.replicas"),
        ("image: app, ports: ['${X:-80}:80']", "8080", "endpoint.ports"),
    ],
)
def test_a_viewers_plan_shows_a_stored_value_as_unknown(callers, swarm, project, setting, value, path):
    swarm("stack", "env", "set", "app", f"X={value}")
    deploy(swarm, app := create(project / "app", f"name: app\nservices: {{web: {{{setting}}}}}"))
    become_viewer(callers, swarm)
    assert f"unknown: {path}" in swarm("stack", "plan", "--detailed-exitcode", str(app)).stdout
    (app / "compose.yml").write_text(f"name: app\nservices: {{web: {{{setting}, cap_add: [KILL]}}}}")
    swarm("stack", "plan", "--detailed-exitcode", str(app), code=3)


def test_a_viewer_reads_a_label_unless_it_came_from_a_variable(callers, swarm, project):
    app = create(
        project / "app", "services: {web: {image: app, labels: ['users=a:${HASH}', team=checkout-team]}}"
    )
    (app / ".env").write_text("HASH=marked-value")
    deploy(swarm, app)
    become_viewer(callers, swarm)
    shown = swarm("service", "inspect", "app_web").stdout
    assert "checkout-team" in shown and "marked-value" not in shown
    assert "nothing to do" in swarm("stack", "plan", str(app)).stdout


def test_a_viewer_compares_no_config_and_exports_no_placeholders(callers, swarm, project):
    text = "services: {web: {image: web, environment: [COLOUR=%s], configs: [site]}}\nconfigs: {site: {content: %s}}"
    for colour in ("red", "blue"):
        deploy(swarm, app := create(project / "app", text % (colour, colour)))
    swarm("service", "update", "--detach", "--label-add", "team=a", "app_web")
    become_viewer(callers, swarm)
    plan, diff = swarm("stack", "plan", str(app)), swarm("stack", "diff", "app", "1", "2")
    assert "COLOUR" not in plan.stdout and "replace" not in plan.stdout
    assert "COLOUR" in diff.stdout and "blue" not in diff.stdout
    assert "operator role" in swarm("stack", "export", "app", code=5).stderr

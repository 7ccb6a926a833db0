"""A preview gets none of production's values from the deploying machine, unless they are given to previews."""

import re
import shlex
import shutil
import subprocess

import pytest

from tests.unit.previews import PREVIEWS, deploy_preview, running_with_domains
from tests.unit.stack_releases import pinned, service, specs, write

REAL = "made-up-for-production"
USES_KEY = {"environment": ["URL=db://shop:${KEY}@db"]}
BUILD = {"context": ".", "dockerfile_inline": "FROM scratch"}


@pytest.fixture
def manager(tmp_path):
    with running_with_domains(tmp_path / "run") as manager:
        yield manager


def write_web(project, web: dict, **top) -> None:
    write(project, {"web": service(**web)}, name="shop", **PREVIEWS, **top)


def refusal(manager, *more: str) -> str:
    text = deploy_preview(manager, "a", *more, code=4).stderr
    assert "preview-gets-values: " in text and REAL not in text
    assert "shop--a_web" not in specs(manager)
    return text


def is_refused(manager, *more: str) -> bool:
    plan = manager("stack", "plan", "--preview", "a", *more)
    return "preview-gets-values" in plan.stdout + plan.stderr


def git(project, *arguments: str) -> None:
    subprocess.run(["git", "-C", project, *arguments], check=True, capture_output=True)


@pytest.mark.parametrize(
    ("web", "top"),
    [
        ({"env_file": ".env"}, {}),
        (USES_KEY, {}),
        ({"command": ["serve", "--key=${KEY}"]}, {}),
        ({"secrets": ["key"]}, {"secrets": {"key": {"environment": "KEY"}}}),
        ({"configs": ["key"]}, {"configs": {"key": {"content": "key = ${KEY}"}}}),
    ],
)
def test_the_advice_replaces_a_value_from_dotenv(manager, project, web, top):
    (project / ".env").write_text(
        f"KEY={REAL}\nUNUSED={REAL}-too\n" if "env_file" not in web else f"KEY={REAL}\n"
    )
    write_web(project, web, **top)
    manager("deploy")
    text = refusal(manager)
    assert "would get KEY from .env" in text
    manager(*shlex.split(re.search("`pyswarm (stack env set.*?)`", text)[1]))
    deploy_preview(manager, "a")
    manager("stack", "export", "shop--a", "--secrets", "-o", "out")
    assert REAL not in repr([specs(manager)["shop--a_web"], *(f.read_text() for f in project.glob("out/*"))])


def test_every_other_route_is_refused(manager, project, monkeypatch):
    (project / "web.env").write_text(f"KEY='{REAL}'\n")
    (project / "key").write_text(REAL)
    (project / "bare.env").write_text("SHELL_KEY\n")
    monkeypatch.setenv("SHELL_KEY", REAL)
    secrets = {"key": {"file": "key"}, "shell": {"environment": "SHELL_KEY"}}
    write_web(project, {"env_file": "web.env", "secrets": ["key"]}, secrets=secrets)
    manager("deploy")
    routes = [
        ("KEY from web.env", {"env_file": "web.env"}),
        ("KEY from web.env", {"env_file": [{"path": "web.env", "format": "raw"}]}),
        ("KEY from web.env", {"volumes": ["./web.env:/app/.env:ro"]}),
        ("KEY from web.env", {"volumes": [".:/app:ro"]}),
        ("KEY from web.env", {"build": BUILD | {"dockerfile_inline": "FROM scratch\nCOPY . /"}}),
        ("get key,", {"secrets": ["key"]}),
        ("get key,", {"build": BUILD | {"secrets": ["key"]}}),
        ("SHELL_KEY from your shell", {"environment": ["SHELL_KEY"]}),
        ("SHELL_KEY from your shell", {"env_file": "bare.env"}),
        ("SHELL_KEY from your shell", {"secrets": ["shell"]}),
        ("SHELL_KEY from your shell", {"build": BUILD | {"args": ["SHELL_KEY"]}}),
        ("SHELL_KEY from your shell", {"build": BUILD | {"secrets": ["shell"]}}),
    ]
    for subject, web in routes:
        write_web(project, web | ({"image": "shop-web"} if "build" in web else {}), secrets=secrets)
        assert subject in refusal(manager), web


def test_productions_earlier_next_and_stored_values_count(manager, project, monkeypatch):
    write_web(project, USES_KEY)
    for value in (REAL, "pin"):
        (project / ".env").write_text(f"KEY={value}\n")
        manager("deploy")
    (project / ".env").write_text("KEY=not-yet-deployed\n")
    assert is_refused(manager)
    manager("stack", "env", "set", "shop", "OTHER=only-stored-so-far")
    monkeypatch.chdir(clone := shutil.copytree(project, project.with_name("clone")))
    for value, is_productions in (
        (REAL, True),
        ("pin", True),
        ("only-stored-so-far", True),
        ("for-tests", False),
    ):
        (clone / ".env").write_text(f"KEY={value}\n")
        assert is_refused(manager) == is_productions, value


def test_before_production_exists_only_chosen_values_pass(manager, project):
    write_web(project, USES_KEY | {"env_file": "web.env"})
    for name in (".env", "web.env", "test.env", "preview.env"):
        (project / name).write_text(f"KEY={REAL}-{name}\n")
    text = refusal(manager)
    assert "KEY from .env" in text and "env_file: !override [preview.env]" in text
    (project / "compose.preview.yml").write_text("services: {web: {env_file: !override [preview.env]}}")
    deploy_preview(manager, "a", "--env-file", "test.env")
    deploy_preview(manager, "a", "--accept", "preview-gets-values")


@pytest.mark.needs("git")
def test_ordinary_values_need_no_ceremony(manager, project, monkeypatch):
    (project / ".env").write_text(f"IMAGE={pinned(1)}\nZONE=Europe/Rome\nSHARED={REAL}\n")
    (project / "app.env").write_text("LEVEL=informative\n")
    (project / "site.conf").write_text("listen on all ports")
    environment = ["ZONE=${ZONE:-Europe/Rome}", "SHARED=${SHARED}", "COMMIT=${COMMIT}"]
    web = {"image": "${IMAGE}", "env_file": "app.env", "environment": environment}
    write_web(project, web | {"volumes": ["./site.conf:/site.conf:ro"]})
    git(project, "init")
    git(project, "add", "app.env")
    monkeypatch.setenv("COMMIT", "1" * 40)
    manager("deploy")
    manager("stack", "env", "set", "--previews", "shop", f"SHARED={REAL}")
    monkeypatch.setenv("COMMIT", "2" * 40)
    assert not is_refused(manager)

    (project / "app.env").write_text(f"LEVEL={REAL}-and-edited\n")
    (project / ".gitignore").write_text("site.conf\n")
    text = refusal(manager)
    assert "LEVEL from app.env" in text and "get site.conf," in text


def test_a_build_that_does_not_get_dotenv_passes(manager, project):
    (project / ".env").write_text(f"KEY={REAL}\n")
    (project / "Dockerfile").write_text("FROM scratch\nCOPY compose.yml /")
    write_web(project, {"image": "shop-web", "build": "."})
    assert not is_refused(manager)
    (project / "Dockerfile").write_text("FROM scratch\nCOPY . /")
    assert ".dockerignore" in refusal(manager)
    (project / ".dockerignore").write_text(".env")
    assert not is_refused(manager)


@pytest.mark.parametrize("use", [USES_KEY, {"secrets": ["key"]}])
def test_an_included_projects_dotenv_counts(manager, project, use):
    (part := project / "part").mkdir()
    write(part, {"api": service(**use)}, secrets={"key": {"environment": "KEY"}})
    (part / ".env").write_text(f"KEY={REAL}\n")
    write_web(project, {}, include=["part/compose.yml"])
    manager("deploy")
    manager(*shlex.split(re.search("`pyswarm (stack env set.*?)`", refusal(manager))[1]))
    deploy_preview(manager, "a")
    assert REAL not in repr(specs(manager)["shop--a_api"])


@pytest.mark.needs("git")
def test_a_compose_file_that_git_ignores_is_as_local_as_dotenv(manager, project):
    write_web(project, {"environment": {"LEVEL": "informative"}})
    (project / "compose.override.yml").write_text(f"services: {{web: {{environment: [KEY={REAL}]}}}}")
    git(project, "init")
    (project / ".gitignore").write_text("compose.*.yml\n")
    manager("deploy")
    assert "get KEY from compose.override.yml," in refusal(manager)
    (project / "compose.preview.yml").write_text("services: {web: {environment: {KEY: for-tests}}}")
    deploy_preview(manager, "a")


@pytest.mark.needs("git")
@pytest.mark.parametrize("name", [".env.production", "api/.env", "api/.env.local"])
def test_a_build_gets_no_other_env_file_either(manager, project, name):
    (project / "api").mkdir()
    for path in ("api/main.py", ".env.example"):
        (project / path).write_text("KEY=fill-this-in\n")
    git(project, "init")
    git(project, "add", "api")
    (project / ".gitignore").write_text(f"{name}\n")
    (project / "Dockerfile").write_text("FROM scratch\nCOPY . /")
    write_web(project, {"image": "shop-web", "build": "."})
    assert not is_refused(manager)
    (project / name).write_text(f"KEY={REAL}\n")
    assert f"KEY from {name}," in refusal(manager)

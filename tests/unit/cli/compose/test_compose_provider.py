"""Provider services: their order, the provider's command line, and its protocol messages."""

import os
from pathlib import Path

import click
import pytest

from cli.compose.scope import specs_of
from compose.convert import convert_stack
from compose.load import load_project
from compose.project import Project
from deployer.projects import provider as compose_provider
from deployer.projects.apply import apply
from deployer.projects.plan.stops import shut_down_providers
from deployer.projects.provider import Metadata, Provided, ProviderFailed
from deployer.projects.service_providers import providers
from deployer.projects.steps import RunProvider
from pyswarm.errors import Invalid, NotFound
from tests.unit.cli.compose.shop_project import display, scope_of

COMPOSE = """\
services:
  cache: {provider: {type: cloud, options: {size: 10, zone: [a, b]}}, depends_on: [data-base]}
  data-base: {provider: {type: cloud, options: {size: 20}}}
  web: {image: web, depends_on: [data-base], environment: {DATA_BASE_URL: mine, KEPT: "1"}}
  other: {image: other}
"""
PROGRAM = """\
#!/bin/sh
[ "$2" = metadata ] && exit 1
echo "$*" >> "$CALLS"
echo '{"type":"info","message":"half"}'
echo '{"type":"debug","message":"unseen"}'
echo '{"type":"setenv","message":"URL=http://x?a=b"}'
"""


@pytest.fixture
def project(tmp_path: Path) -> Project:
    (tmp_path / "compose.yml").write_text(COMPOSE)
    return load_project([tmp_path / "compose.yml"], project_name="p", environ={})


@pytest.fixture
def cloud(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "bin" / "docker-cloud"
    path.parent.mkdir()
    path.write_text(PROGRAM)
    path.chmod(0o755)
    monkeypatch.setenv("PATH", f"{path.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("CALLS", str(tmp_path / "calls"))
    return path


async def up(project: Project, *names: str) -> Provided:
    return (await apply(scope_of(None, project), [RunProvider(name, "up") for name in names])).provided


def test_providers_run_after_their_dependencies(project: Project) -> None:
    assert providers(project) == ["data-base", "cache"]
    assert providers(project, ["web"]) == ["data-base"]
    assert providers(project, ["other"]) == []


async def test_variables_set_by_a_provider_reach_its_dependents(
    project: Project, cloud: Path, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    provided = await up(project, "data-base")
    assert (tmp_path / "calls").read_text() == "compose --project-name=p up --size=20 data-base\n"
    assert "Service data-base half" in capfd.readouterr().err
    specs = compose_provider.with_provider_variables(
        convert_stack(project, "p"), project, provided, display().warn
    )
    web, other = (next(s for s in specs.services if s.name == f"p_{name}") for name in ("web", "other"))
    assert set(web.task.container.env) == {"KEPT=1", "DATA_BASE_URL=http://x?a=b"}
    assert other.task.container.env == ()


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ('{"type":"error","message":"no quota"}', "provider cloud: no quota"),
        ("hello", "printed an invalid message: 'hello"),
        ('{"type":"setenv","message":"=x"}', "it must be NAME=value"),
        ('{"type":"dance"}', "unknown message type 'dance'"),
        ("[1]", "printed an invalid message"),
    ],
)
async def test_provider_errors_are_reported(project: Project, cloud: Path, line: str, text: str) -> None:
    cloud.write_text(f"#!/bin/sh\n[ $2 = metadata ] && exit 1\necho '{line}'\n")
    with pytest.raises(ProviderFailed) as error:
        await up(project, "data-base")
    assert text in str(error.value)


async def test_a_failing_or_missing_provider_program_is_an_error(project: Project, cloud: Path) -> None:
    cloud.write_text("#!/bin/sh\nexit 3\n")
    with pytest.raises(ProviderFailed, match="exited with code 3"):
        await up(project, "data-base")
    cloud.unlink()
    with pytest.raises(NotFound, match="install docker-cloud in"):
        await up(project, "data-base")
    with pytest.raises(Invalid, match="is not the name of a program"):
        compose_provider.program("../x")


def test_the_providers_metadata_selects_its_options(project: Project) -> None:
    metadata = b'{"up": {"parameters": [{"name": "size", "required": true}]}, "down": {"parameters": []}}'
    known = compose_provider.parsed_metadata(metadata, "up")
    assert known == Metadata(frozenset(["size"]), ("size",))
    provider = project.services["cache"].provider
    assert provider is not None
    assert compose_provider.arguments("p", "cache", provider, "up", known)[3:] == ["--size=10", "cache"]
    nothing = compose_provider.parsed_metadata(metadata, "down")
    assert compose_provider.arguments("p", "cache", provider, "down", nothing)[3:] == ["cache"]
    every = compose_provider.parsed_metadata(b"what?", "up")
    assert compose_provider.arguments("p", "cache", provider, "up", every)[3:] == [
        "--size=10",
        "--zone=a",
        "--zone=b",
        "cache",
    ]


def test_compose_warns_about_attributes_without_effect_but_not_about_providers(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A service may have the name of an attribute."""
    file = tmp_path / "compose.yml"
    file.write_text("services: {db: {provider: {type: cloud}}, develop: {image: x, external_links: [q]}}")
    with click.Context(click.Command("up")):
        specs_of(load_project([file], project_name="shop", environ={}))
    (warning,) = capsys.readouterr().err.splitlines()
    assert "services.develop.external_links" in warning


async def test_a_raw_variable_keeps_its_name_and_warns_if_it_replaces_one(project, cloud, capfd) -> None:
    cloud.write_text(PROGRAM + """echo '{"type":"rawsetenv","message":"KEPT=2"}'""")
    provided = await up(project, "data-base")
    assert provided.environment(project, "web", display().warn) == {
        "DATA_BASE_URL": "http://x?a=b",
        "KEPT": "2",
    }
    assert "overrides environment variable KEPT of service web" in capfd.readouterr().err


@pytest.mark.parametrize(
    ("metadata", "stopped"),
    [("", []), ('{"up": {}}', []), ('{"up": {}, "stop": {}}', ["cache", "data-base"])],
)
async def test_only_a_provider_that_lists_stop_is_stopped(
    project, cloud, tmp_path, metadata, stopped
) -> None:
    cloud.write_text(PROGRAM.replace("exit 1", f"echo '{metadata}' && exit"))
    calls = tmp_path / "calls"
    calls.touch()
    scope = scope_of(None, project)
    await apply(scope, shut_down_providers(scope.observed, (), "stop"))
    assert calls.read_text().splitlines() == [f"compose --project-name=p stop {name}" for name in stopped]

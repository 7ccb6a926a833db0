"""How often a deploy loads its project, and what its provisional passes may report."""

from dataclasses import dataclass, field
from unittest import mock

import pytest

from deployer import loading
from deployer.deployment import Deployment
from pyswarm.rules.stacks.generated_values import find_placeholders, placeholder
from tests import sops_files
from tests.unit.previews import PREVIEWS, deploy_preview, running_with_domains, write_shop
from tests.unit.stack_releases import service, specs, write


@pytest.fixture
def manager(tmp_path):
    with running_with_domains(tmp_path / "run") as manager:
        yield manager


def count_loads(manager, *flags: str) -> int:
    with (
        mock.patch.object(loading, "load_project", wraps=loading.load_project) as load,
        mock.patch.object(Deployment, "prepare", wraps=Deployment.prepare) as prepare,
    ):
        manager("deploy", "--detach", *flags)
    assert prepare.call_count == 1
    return load.call_count


def test_a_stored_variable_needs_no_second_load(manager, project):
    write(project, {"web": service(environment=["A"])}, name="shop")
    assert count_loads(manager) == 1
    manager("stack", "env", "set", "shop", "A=1")
    assert count_loads(manager) == 1


@pytest.mark.parametrize(("flags", "loads"), [((), [3, 1]), (("--preview", "a"), [3, 2])])
def test_loads_of_a_first_and_a_later_deploy_with_generated_values(manager, project, flags, loads):
    write_shop(project)
    assert [count_loads(manager, *flags) for _ in loads] == loads


@pytest.mark.parametrize("file", [".env", "app.env"])
def test_an_encrypted_file_adds_no_load_to_a_first_deploy(manager, project, file):
    key = manager("stack", "key", "shop").stdout.strip()
    (project / file).write_text(sops_files.encrypted_to(key, "app.env"))
    write(project, {"web": service(env_file=file)}, name="shop", **{"x-pyswarm": {"generate": ["KEY"]}})
    assert count_loads(manager) == 3


@pytest.mark.parametrize("domain", ["api.shop.test", "${PYSWARM_PREVIEW_HOST_API}"])
@pytest.mark.parametrize(
    "use", [{"environment": ["API=${PYSWARM_PREVIEW_URL_API:?}"]}, {"env_file": "web.env"}]
)
def test_a_preview_can_require_its_hosts(manager, project, domain, use):
    (project / "web.env").write_text("API=${PYSWARM_PREVIEW_URL_API:?}")
    web = service(**use, **{"x-pyswarm": {"domains": ["${PYSWARM_PREVIEW_HOST_WEB:-shop.test}"]}})
    write(
        project, {"web": web, "api": service(**{"x-pyswarm": {"domains": [domain]}})}, name="shop", **PREVIEWS
    )
    assert count_loads(manager, "--preview", "a", "--strict") <= 3
    web, api = (specs(manager)[f"shop--a_{name}"] for name in ("web", "api"))
    assert (web.domains[0].host, api.domains[0].host) == ("a-shop.try.test", "a-shop-api.try.test")
    assert "API=https://a-shop-api.try.test" in web.task.container.env


def test_an_unknown_service_has_no_host(manager, project):
    write(project, {"web": service(command="${PYSWARM_PREVIEW_URL_API:?}")}, name="shop", **PREVIEWS)
    assert "PYSWARM_PREVIEW_URL_API is missing" in deploy_preview(manager, "a", code=1).stderr


def test_a_file_can_require_a_value_that_an_included_file_generates(manager, project):
    write(project, {"web": service(environment=["KEY=${KEY:?}"])}, name="shop", include=["keys.yml"])
    (project / "keys.yml").write_text("x-pyswarm: {generate: [KEY]}")
    assert count_loads(manager) == 3


@pytest.mark.parametrize("command", ["config", "plan"])
def test_an_unknown_key_of_previews_is_reported_once(manager, project, command):
    write_shop(project, signin=True)
    assert manager("stack", command, "-c", "compose.yml", code=1).stderr.count('unknown key "signin"') == 1


def test_a_placeholder_is_found_in_a_field_that_is_not_printed():
    @dataclass
    class Login:
        password: bytes = field(repr=False)

    assert list(find_placeholders({"logins": [Login(placeholder("KEY").encode())]})) == ["KEY"]

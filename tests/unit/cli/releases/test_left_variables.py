"""A new stack gets the variables of a removed stack of its name only if it is the same app, or asks for them."""

import re
import shlex
from dataclasses import replace

import pytest

from pyswarm.objects import StackVariables
from tests.unit.manager.migrations.stores import upgrade_manager
from tests.unit.previews import PREVIEWS, deploy_preview, running_with_domains
from tests.unit.service_data import image
from tests.unit.stack_releases import service, specs, write

OLD = "made-up-for-the-old-stack"
RISK = "variables-inherited"


@pytest.fixture
def manager(tmp_path):
    with running_with_domains(tmp_path / "run") as manager:
        yield manager


@pytest.fixture
def removal(manager, project) -> str:
    """Remove a stack with variables, and return what the command said."""
    write(project, {"web": service(env_file=".env")}, name="shop", **PREVIEWS)
    (project / ".env").touch()
    manager("stack", "env", "set", "shop", f"KEY={OLD}", f"TOKEN={OLD}")
    manager("stack", "env", "set", "--previews", "shop", f"TEST_KEY={OLD}")
    manager("deploy")
    return manager("stack", "rm", "shop").stderr


def environment(manager) -> tuple[str, ...]:
    return specs(manager)["shop_web"].task.container.env


def write_other_app(project, **options) -> None:
    write(project, {"web": service(image=image("other", 2), **options)}, name="shop", **PREVIEWS)


def test_the_refusals_advice_starts_afresh(manager, project, removal):
    write_other_app(project, env_file=".env")
    assert "Kept the variables KEY, TOKEN" in removal and "Kept the previews' variables TEST_KEY" in removal
    manager("stack", "env", "set", "shop", "KEY=new")
    text = manager("deploy", code=4).stderr
    assert f"{RISK}: this deploy would get TOKEN," in text and OLD not in text
    manager(*shlex.split(re.search("`pyswarm (stack env unset.*?)`", text)[1]))
    manager("deploy")
    assert environment(manager) == ("KEY=new",)


def test_the_same_app_gets_its_variables_back(manager, project, removal):
    write(project, {"web": service(2, env_file=".env")}, name="shop")
    assert "--accept" not in removal
    manager("deploy")
    assert environment(manager) == (f"KEY={OLD}", f"TOKEN={OLD}")


def test_one_acceptance_keeps_the_variables_that_a_deploy_uses(manager, project, removal):
    write_other_app(project, environment=["KEY"])
    manager("deploy", "--accept", RISK)
    assert environment(manager) == (f"KEY={OLD}",)
    manager("deploy")
    write_other_app(project, env_file=".env")
    assert "would get TOKEN," in manager("deploy", code=4).stderr
    assert "stack env unset --previews shop TEST_KEY" in deploy_preview(manager, "a", code=4).stderr


def test_a_kept_volume_gets_its_generated_password_again(manager, project):
    def write_database(volume: str) -> None:
        web = service(image=image(volume), environment=["PASSWORD"], volumes=[f"{volume}:/db"])
        write(
            project,
            {"web": web},
            name="shop",
            volumes={volume: {}},
            **{"x-pyswarm": {"generate": ["PASSWORD"]}},
        )

    write_database("data")
    manager("deploy")
    before = environment(manager)
    manager("stack", "rm", "shop")
    write_database("other")
    assert "The data in volume shop_data may need the old values" in manager("deploy", code=4).stderr
    write_database("data")
    manager("deploy")
    assert environment(manager) == before


@pytest.mark.parametrize(("volume", "code"), [("data", 0), ("other", 4)])
def test_only_the_old_volumes_bring_all_old_variables(manager, project, volume, code):
    def deploy(version: int, volume: str, *names: str, code: int = 0) -> None:
        web = service(image=image(f"app{version}"), environment=list(names), volumes=[f"{volume}:/db"])
        write(project, {"web": web}, name="shop", volumes={volume: {}})
        manager("deploy", "--accept", "data-left-in-volume", code=code)

    manager("stack", "env", "set", "shop", f"KEY={OLD}")
    deploy(1, "data", "KEY")
    manager("stack", "rm", "shop")
    deploy(2, volume)
    deploy(3, volume, "KEY", code=code)


def test_an_earlier_releases_removal_is_recognized(manager, removal):
    manager("stack", "env", "set", "blog", "KEY=for-its-first-deploy")

    def forget_marks(tx) -> None:
        for record in list(tx.view.all(StackVariables)):
            tx.put(replace(record, left=None))

    manager._call(forget_marks)
    upgrade_manager(manager)
    left = manager.objects(lambda view: {record.id: record.left for record in view.all(StackVariables)})
    assert left == {"shop": ("KEY", "TOKEN"), "shop:previews": ("TEST_KEY",), "blog": None}


def test_a_removal_piece_by_piece_counts_but_recreating_a_service_does_not(manager, project):
    """Docker's `stack rm` removes the services, and then the networks."""
    write(project, {"web": service(environment=["KEY"])}, name="shop")
    manager("stack", "env", "set", "shop", f"KEY={OLD}")
    for _ in range(2):
        manager("deploy")
        manager("service", "rm", "shop_web")
    manager("network", "rm", "shop_default")
    write_other_app(project, environment=["KEY"])
    assert f"{RISK}: this deploy would get KEY," in manager("deploy", code=4).stderr

"""What a refused deploy advises, and what its plan lists."""

import json

import pytest

from tests.unit.previews import running_with_domains
from tests.unit.stack_releases import service, write

DOMAIN = {"x-pyswarm": {"domains": ["a.test"]}}


@pytest.fixture
def manager(tmp_path, project):
    with running_with_domains(tmp_path / "run") as manager:
        yield manager


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"ports": ["8080:80"]}, {"ports": ["8080:80"]}),
        ({"ports": ["80:80"]}, DOMAIN),
        (DOMAIN, {"ports": ["80:80"]}),
    ],
)
def test_a_conflict_with_a_leftover_names_prune(manager, project, old, new):
    write(project, {"web": service(**old)}, name="shop")
    manager("deploy", "-d")
    write(project, {"site": service(**new)}, name="shop")
    assert "shop_web is no longer in the stack's files" in manager("deploy", "-d", code=1).stderr
    assert "--prune" not in manager("deploy", "-d", "-p", "other", code=1).stderr
    manager("deploy", "-d", "--prune")


@pytest.mark.parametrize(("edited", "listed"), [("two", []), ("three", ["shop_settings", "shop_web"])])
def test_a_refused_plan_lists_only_known_changes(manager, project, edited, listed):
    def define(config, secret, internal):
        (project / "key").write_text(secret)
        write(
            project,
            {"web": service(configs=["settings"], secrets=["key"]), "db": service(networks=["back"])},
            name="shop",
            networks={"back": {"internal": internal}},
            configs={"settings": {"content": config}},
            secrets={"key": {"file": "key"}},
        )

    for content in ("one", "two"):
        define(content, content, internal=False)
        manager("deploy")
    define(edited, "two", internal=True)
    planned = manager("stack", "plan", "--format", "json")
    changes = {change["name"]: change for wave in json.loads(planned.stdout)["waves"] for change in wave}
    assert "would be refused" in planned.stderr
    assert sorted(name for name in changes if changes[name]["action"] != "unchanged") == [
        "shop_back",
        *listed,
    ]
    assert changes["shop_key"]["unknown"] == ["data"]

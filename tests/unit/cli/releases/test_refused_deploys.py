"""Mistakes in a Compose file neither disable its cluster check nor make `deploy || rollback` undo a good release."""

from __future__ import annotations

import pytest

from tests.unit.stack_releases import service, specs, write


@pytest.mark.parametrize(
    ("arguments", "text", "stack"),
    [
        ("shop", "services: [", "shop"),
        ("-p shop missing.yml", "", "shop"),
        ("compose.yml", "services: [", "project"),
        (".", "services: [\r\nname: 'shop' # ours\r\n  name: other", "shop"),
        ("", "{name: shop, services: {web: {imag: app}}}", "shop"),
    ],
)
def test_a_rollback_after_an_invalid_file_undoes_nothing(swarm, project, arguments, text, stack):
    for version in (1, 2):
        write(project, {"web": service(version)})
        swarm("stack", "deploy", "-p", stack)
    (project / "compose.yml").write_text(text)
    swarm("stack", "deploy", "--dry-run", *arguments.split(), code=1)
    swarm("stack", "rollback", "--dry-run", stack)
    swarm("stack", "deploy", *arguments.split(), code=1)
    assert "already runs revision 2" in swarm("stack", "rollback", stack, code=1).stderr


def test_a_misspelt_cluster_key_stops_the_deploy(swarm, project):
    for top in (
        *({"x-pyswarm": {key: "other"}} for key in ("clustr", "clusters", "cluster_id", "ClusterID")),
        {"x-pyswam": {"cluster": "other"}},
        {"x-pyswarm.cluster": "other"},
        {"x-pyswarm": "cluster:other"},
    ):
        write(project, {"web": service()}, **top)
        assert "x-pyswarm: {cluster: ID}" in swarm("stack", "deploy", "shop", code=1).stderr
    assert not specs(swarm)


def test_the_cluster_key_and_other_extensions_cause_no_warning(swarm, project):
    write(project, {"web": service()}, **{"x-pyswarm": {"cluster": "c" * 25}, "x-swarm": {"cluster": 1}})
    assert "ignored" not in swarm("stack", "deploy", "--strict", "shop").stderr

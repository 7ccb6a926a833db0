"""What a successful deploy, a rollback and a removal show."""

import asyncio

import pytest

from pyswarm.api import Domain
from pyswarm.errors import Unavailable
from pyswarm.objects import Cluster
from tests.unit.deployer.screens import assert_golden, deploy_on_terminal
from tests.unit.stack_releases import NODES, running, service, write


@pytest.fixture
def swarm(tmp_path, project):
    with running(tmp_path / "run", Cluster(id="c" * 25), NODES[0]) as manager:
        manager.played.answers["path.probe"] = {"paths": {}}
        manager("network", "create", "--ingress", "ingress")
        yield manager


@pytest.fixture(autouse=True)
def shop(project):
    (project / "site.conf").write_text("one")
    services = {
        "web": service(ports=["8080:80"], volumes=["./site.conf:/site.conf:ro"]),
        "db": service(ports=["5432:5432"], volumes=["data:/data"]),
    }
    write(project, services, name="shop", volumes={"data": {}})


def test_the_screens_of_a_first_and_an_unchanged_deploy(swarm):
    assert_golden("first_deploy", deploy_on_terminal(swarm))
    assert_golden("unchanged_deploy", deploy_on_terminal(swarm))


def test_a_pipe_gets_the_revision_and_every_address(swarm, project):
    assert swarm("stack", "deploy").stdout.splitlines()[-3:] == [
        "shop is deployed (revision 1)",
        "shop_web is at http://10.0.0.1:8080",
        "shop_db is at 10.0.0.1:5432",
    ]
    assert swarm("stack", "deploy").output.splitlines()[1:] == [
        "shop is up to date (revision 1): http://10.0.0.1:8080 10.0.0.1:5432"
    ]
    assert swarm("stack", "deploy", "-q").stdout == "Stack shop is up to date\n"
    (project / "site.conf").write_text("two")
    changed = swarm("stack", "deploy")
    assert "./site.conf: shipped" in changed.stderr and "deployed (revision 2)" in changed.stdout
    assert (
        "shop is rolled back (revision 3): http://10.0.0.1:8080" in swarm("stack", "rollback", "shop").stdout
    )


def test_dockers_form_keeps_its_closing_lines(swarm):
    for _ in range(2):
        deployed = swarm("stack", "deploy", "-c", "compose.yml", "shop")
        assert deployed.stderr.endswith("verify: Service shop_web converged\n")
        assert "(revision 1)\nshop_web is at http://10.0.0.1:8080\n" in deployed.stdout


def test_a_deploy_succeeds_if_its_addresses_cannot_be_listed(swarm, monkeypatch):
    async def unavailable(*_):
        raise Unavailable("no leader")

    monkeypatch.setattr("cli.output.outcome.fetch_summary", unavailable)
    deployed = swarm("stack", "deploy")
    assert deployed.stdout.endswith("shop is deployed (revision 1)\n") and "no leader" in deployed.stderr


def test_rm_names_the_volumes_that_it_keeps(swarm):
    swarm("stack", "deploy")
    assert "Kept volume shop_data (" in swarm("stack", "rm", "shop").stderr


def test_the_outcome_is_shown_although_the_watch_never_reports(swarm, monkeypatch):
    monkeypatch.setattr("deployer.rollout.report_progress", lambda *_: asyncio.Event().wait())
    assert swarm("stack", "deploy", "-c", "compose.yml", "shop").stderr.endswith(
        "verify: Service shop_db converged\nverify: Service shop_web converged\n"
    )


def test_a_rollback_does_not_wait_for_a_pending_domain(swarm, project, monkeypatch):
    for content in ("one", "two"):
        (project / "site.conf").write_text(content)
        swarm("stack", "deploy")
    polls = []

    async def pending(_):
        assert not polls, "the command waits for the domain"
        polls.append(Domain(host="shop.example.com", stack="shop", service="shop_web", state="pending"))
        return polls

    monkeypatch.setattr("pyswarm.client.Client.domains", pending)
    assert "is rolled back" in swarm("stack", "rollback", "shop").stdout and polls

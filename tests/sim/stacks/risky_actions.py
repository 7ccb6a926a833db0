"""Steps that lead each kind of writer to a refusing risk. `refusals.py` judges them."""

from dataclasses import replace
from random import Random

from tests.sim.stacks import actions
from tests.sim.stacks.node import JOB_SECONDS
from tests.sim.stacks.project import POLL
from tests.sim.stacks.team import Team

FEATURES = ("git", "pre_deploy", "auto_update", "Swarm's rules")
_PANEL = ({"host": "panel.test", "tls": "off"},)
_DATABASE_PORTS = ("5432:5432", "3306:3306", "6379:6379")


def _publish_other_port(team: Team, rng: Random) -> None:
    port = rng.choice([port for port in _DATABASE_PORTS if port not in team.project.panel_ports])
    team.project = replace(team.project, panel_domains=_PANEL, panel_ports=(port,))
    team.record(f"the files publish {port}")


def deploy_database_port(team: Team, rng: Random):
    _publish_other_port(team, rng)
    actions.deploy_files(team)


def push_database_port(team: Team, rng: Random):
    """Push a commit that nobody asks to deploy."""
    if "git" not in team.project.features:
        return False
    team.release_promises(actions.VERSION, actions.REPLICAS)
    _publish_other_port(team, rng)
    team.repository.push(team.project)
    team.terminal.wait(2 * POLL)
    return True


def close_port_with_a_crash(team: Team, rng: Random):
    """The automatic rollback would publish the port again."""
    deploy_database_port(team, rng)
    working = replace(team.project, panel_ports=())
    team.project = replace(working, panel="crash1")
    actions.deploy_files(team, "--atomic")
    team.project = working


def guard_host_during_migration(team: Team, rng: Random):
    """A deploy adds a public path of a host, which another team makes private before the services change."""
    if "pre_deploy" not in team.project.features or "git" in team.project.features:
        return False
    working, number = team.project, rng.randrange(1, 10_000)
    domain = {"host": f"late{number}.test", "path": "/api", "tls": "off"}
    team.project = replace(working, web=f"good{number}", panel_domains=(domain,))
    actions.deploy_files(team, "--detach")
    guard = f"--domain {domain['host']},tls=off,allow=192.0.2.0/24"
    team.run(f"service create -d --name vault --replicas 0 {guard} registry.invalid/web:good0")
    team.terminal.wait(2 * JOB_SECONDS)
    team.run("service rm vault")
    team.project = working
    return True


def publish_image_with_data(team: Team, rng: Random):
    """`api` gets a version that has a database in an anonymous volume, which the next version would discard."""
    if not {"auto_update", "Swarm's rules"} <= team.project.features:
        return False
    for kind in ("stateful", "good"):
        team.outside.images.published.append(f"{kind}{rng.randrange(1, 10_000)}")
        team.record(f"api:latest is {team.outside.images.published[-1]}")
        team.terminal.wait(2 * POLL)
    return True


COMMANDS = {deploy_database_port: 2, close_port_with_a_crash: 2}
OWN_ACTIONS = COMMANDS | {push_database_port: 2, guard_host_during_migration: 2, publish_image_with_data: 2}
ACTIONS = OWN_ACTIONS | {actions.deploy: 1, actions.roll_back: 2, actions.cancel: 1, actions.repair: 1}

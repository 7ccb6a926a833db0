"""Steps that change the paths and guards of the stack's domain. `reach_model.py` judges them."""

from collections.abc import Sequence
from dataclasses import replace
from random import Random

from tests.sim.stacks import actions
from tests.sim.stacks.team import WEB, Team

GUARDS = (
    {},
    {"sign_in": True},
    {"basic_auth": "staff"},
    {"allow": "192.0.2.0/24"},
    {"allow": "192.0.2.0/25", "sign_in": True},
    {"sign_in": False, "basic_auth": False, "allow": []},
)


def prepare(team: Team, rng: Random):
    team.must("swarm update --ui-domain ui.test")
    team.must("secret create --label pyswarm.lent-to=* staff -", input="ann:$2y$05$" + "a" * 53)
    _write_domains(team, [{"path": "/"}])
    actions.deploy_files(team)


def _write_domains(team: Team, of_web: Sequence[dict], of_panel: Sequence[dict] = ()) -> None:
    web, panel = (tuple({"host": "app.test", **domain} for domain in own) for own in (of_web, of_panel))
    written = replace(team.project, domains=web, panel_domains=panel)
    team.reach.commit_changes_domains = "git" in written.features and written != team.project
    team.project = written
    for domain in (*web, *panel):
        team.omissions.note_values(domain["path"], domain)


def _choose_domains(rng: Random) -> list[dict]:
    domains = [
        {"path": path, **rng.choice(GUARDS)}
        for path in ("/", *rng.sample(("/admin", "/api"), rng.randrange(3)))
    ]
    if domains[0].get("sign_in") and rng.random() < 0.5:
        domains[0]["open_paths"] = ["/admin/hooks"]
    return domains


def deploy_guards(team: Team, rng: Random):
    _write_domains(team, _choose_domains(rng))
    actions.deploy_files(team)


def deploy_guards_with_a_crash(team: Team, rng: Random):
    _write_domains(team, _choose_domains(rng))
    working = team.project
    team.project = replace(working, web="crash1")
    actions.deploy_files(team, "--atomic")
    team.project = working


def hand_over_path(team: Team, rng: Random):
    """Give a path to a second service, with other guards. If that crashes, `web` goes on serving the path."""
    *kept, moved = team.project.domains
    _write_domains(
        team,
        kept or [{"path": "/api" if moved["path"] == "/" else "/"}],
        [{"path": moved["path"], **rng.choice(GUARDS)}],
    )
    working = team.project
    team.project = replace(working, panel=rng.choice(("good0", "crash1")))
    actions.deploy_files(team, rng.choice(("", "--atomic")))
    team.project = working


def edit_guards(team: Team, rng: Random):
    guards, path = rng.choice(GUARDS), rng.choice(("", "/admin", "/api"))
    team.omissions.note_values(path or "/", guards)
    options = "".join(f",{key}={value or False}" for key, value in guards.items())
    team.run(f"service update --domain-add app.test{path}{options} {WEB}")


COMMANDS = {deploy_guards: 3, deploy_guards_with_a_crash: 2, hand_over_path: 2, edit_guards: 4}
ACTIONS = COMMANDS | {actions.deploy: 2, actions.roll_back: 2, actions.change_leader: 1, actions.repair: 2}

"""Steps that change the paths and guards of the stack's domain. `reach_model.py` judges them."""

from __future__ import annotations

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
)


def prepare(team: Team, rng: Random):
    team.must("swarm update --ui-domain ui.test")
    team.must("secret create staff -", input="ann:$2y$05$" + "a" * 53)
    _write_domains(team, [{"path": "/"}])
    actions.deploy_files(team)


def _write_domains(team: Team, domains: list[dict]) -> None:
    written = tuple({"host": "app.test", **domain} for domain in domains)
    team.reach.commit_changes_domains = "git" in team.project.features and written != team.project.domains
    team.project = replace(team.project, domains=written)


def _choose_domains(rng: Random) -> list[dict]:
    domains = [
        {"path": path, **rng.choice(GUARDS)}
        for path in ("/", *rng.sample(("/admin", "/api"), rng.randrange(3)))
    ]
    if "sign_in" in domains[0] and rng.random() < 0.5:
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


def edit_guards(team: Team, rng: Random):
    options = "".join(f",{key}={value}" for key, value in rng.choice(GUARDS).items())
    team.run(f"service update --domain-add app.test{rng.choice(('', '/admin', '/api'))}{options} {WEB}")


ACTIONS = (
    deploy_guards,
    deploy_guards_with_a_crash,
    edit_guards,
    edit_guards,
    actions.deploy,
    actions.roll_back,
)

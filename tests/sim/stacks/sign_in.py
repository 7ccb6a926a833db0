"""Steps with a private domain. After each, every node in touch with the leader admits exactly the open sessions."""

from contextlib import suppress
from random import Random
from unittest.mock import patch

from manager.auth.rbac import session_digest
from pyswarm.errors import PermissionDenied, Unavailable
from pyswarm.rules.domains.sign_in import session_id
from pyswarm.transport.rpc import Peer
from tests.sim.stacks.model import require
from tests.sim.stacks.team import SETTLE, Team

HOST = "private.test"


def make_private(team: Team, rng: Random):
    team.must("swarm update --ui-domain ui.test")
    team.must(
        f"service create -d --name private --replicas 0 --domain {HOST},sign-in registry.invalid/web:good0"
    )
    team.must("user create --role guest --password-stdin gus", input="a long password")


def sign_in(team: Team, rng: Random):
    name = rng.choice(("vera", "gus"))

    async def work() -> None:
        team.sessions[(await team.cluster.client().sign_in(name, "a long password", "")).session] = name

    with patch("manager.users.passwords.matches", lambda _, stored: bool(stored)), suppress(Unavailable):
        team.terminal.loop.run_until_complete(work())
    check_gates(team, rng)


def sign_out(team: Team, rng: Random):
    for token in list(team.sessions)[:1]:
        with suppress(Unavailable, PermissionDenied):
            team.terminal.loop.run_until_complete(team.cluster.client(Peer("user", session=token)).sign_out())
            team.ended_sessions.add(token)
        del team.sessions[token]
    check_gates(team, rng)


def revoke(team: Team, rng: Random):
    name = rng.choice(("vera", "gus"))
    own = {token for token, user in team.sessions.items() if user == name}
    if team.run(f"user update --revoke {name}").code == 0:
        team.ended_sessions |= own
    team.sessions = {token: user for token, user in team.sessions.items() if token not in own}
    check_gates(team, rng)


def check_gates(team: Team, rng: Random):
    team.terminal.wait(SETTLE)
    for id, agent in team.cluster.agents.items():
        if id in team.cluster.lost_nodes() or team.cluster.serving is None:
            continue
        services = agent.tables.proxy.services
        routes = [route for service in services for route in service.routes if route.host == HOST]
        require(
            "sign-in", bool(routes) and all(r.sign_in and r.basic_auth for r in routes), f"{id} has {routes}"
        )
        admitted = {each.session_id: each.name for s in services if s.gate for each in s.gate.visitors}
        for token in (*team.sessions, *team.ended_sessions):
            found = admitted.get(session_id(session_digest(token)))
            require("sign-in", found == team.sessions.get(token), f"{id} takes a session for {found}")
            team.cluster.rules.exercised.add(f"sign-in: {'admitted' if found else 'refused'}")

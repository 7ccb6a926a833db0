"""What the team does with previews. `preview_model.py` has the rules. Without the feature, these actions do nothing."""

from collections.abc import Callable, Generator
from contextlib import contextmanager
from dataclasses import replace
from functools import wraps
from random import Random

from tests.sim.stacks.model import require
from tests.sim.stacks.project import POLL, PREVIEW_LIMIT, STACK, Project
from tests.sim.stacks.team import Team

NAMES, BRANCHES = ("login", "search"), ("feature/cart", "feature/login", "notes")
"""The last branch does not match the pattern."""
BRANCH_DELAY = POLL + 30.0
"""Seconds within which a pushed branch is deployed."""

Action = Callable[[Team, Random], bool | None]


def _needs(*features: str) -> Callable[[Action], Action]:
    def decorate(action: Action) -> Action:
        @wraps(action)
        def guarded(team: Team, rng: Random) -> bool | None:
            if not {"previews", *features} <= team.project.features:
                return False
            with _production_unchanged(team):
                return action(team, rng)

        return guarded

    return decorate


@contextmanager
def _production_unchanged(team: Team) -> Generator[None]:
    """Compare all that production does not change by itself. The model checks its rows after every step."""

    def services() -> dict:
        specs = team.settings().items()
        return {name: replace(spec, mode=None) if spec.autoscale else spec for name, spec in specs}

    def volumes() -> dict:
        specs = (volume.spec for volume in team.cluster.server.world.volumes.values())
        return {spec.name: replace(spec, labels={}) for spec in specs if spec.name.startswith(f"{STACK}_")}

    was_releasing, was_whole = team.is_releasing(), team.is_whole()
    old_services, old_volumes, database = services(), volumes(), team.outside.database()
    yield
    if not was_releasing:
        require("isolation", services() == old_services, "a preview has changed a service of production")
        require("isolation", old_volumes.items() <= volumes().items(), "a preview has changed a volume")
        is_kept = not was_whole or database is None or database.serves
        require("isolation", is_kept, "a preview has stopped production's database")


def _draft(team: Team, rng: Random) -> tuple[Project, bool]:
    """Return the files of a preview, and whether they work. Some reach for production's volumes or key."""
    kind = rng.choice(("good", "good", "good", "crash", "same name", "external", "key"))
    project = replace(
        team.project,
        web=f"{'crash' if kind == 'crash' else 'good'}{rng.randrange(10_000, 20_000)}",
        encrypted_env=team.project.encrypted_env if kind == "key" else team.previews.encrypted_env,
    )
    if kind in ("same name", "external"):
        volume = {"name": f"{STACK}_rows", **({"external": True} if kind == "external" else {})}
        project = replace(project, features=project.features | {"named volume"}, rows_volume=volume)
    team.record(f"the preview's files: {kind}")
    lacks_key = kind == "key" and "encrypted env file" in project.features
    return project, kind not in ("crash", "external") and not lacks_key


def _has_room(team: Team, name: str) -> bool:
    return len(team.previews.active().keys() - {name}) < PREVIEW_LIMIT


def _check_served(team: Team, name: str, project: Project) -> None:
    versions = team.previews.web_versions(name)
    require("effect", versions == [project.web], f"preview {name} serves {versions}, not {project.web}")
    team.cluster.rules.exercised.add("preview: it serves its own version")


@_needs()
def deploy_preview(team: Team, rng: Random):
    name, (project, works) = rng.choice(NAMES), _draft(team, rng)
    directory, began = team.cluster.directory / "preview", team.now()
    project.write(directory)
    must_work = works and team.is_whole() and _has_room(team, name)
    stack = STACK if "Swarm's rules" in project.features else f"-p {STACK}"
    result = team.run(f"stack deploy --prune --preview {name} -c {directory}/compose.yml {stack}")
    team.previews.deployed(name, began, is_promised=result.code == 0)
    require("failure", result.code == 0 or not must_work, f"a working preview fails: {result.text}")
    if not works and project.web.startswith("good"):
        require("isolation", result.code != 0, f"a preview gets what is production's: {result.text}")
    if must_work and "was already unhealthy" not in result.text:
        team.terminal.wait(0.1)  # the last order to stop is on its way to a node
        _check_served(team, name, project)


@_needs("git")
def push_branch(team: Team, rng: Random):
    name, (project, works) = rng.choice((*BRANCHES[:-1], *BRANCHES)), _draft(team, rng)
    began, matches = team.now(), name != BRANCHES[-1]
    is_due = matches and team.is_whole() and _has_room(team, name) and not team.previews.has_waiting_branch()
    is_due = is_due and not team.is_releasing(name) and team.cluster.server.get("git", STACK) is not None
    team.record(f"{name} is pushed")
    team.repository.push_branch(name, project)
    team.terminal.wait(BRANCH_DELAY)
    team.previews.deployed(name, began, is_promised=is_due)
    require("effect", matches or name not in team.previews.active(), f"{name} has a preview")
    if is_due and works:
        team.terminal.wait(BRANCH_DELAY * (team.previews.web_versions(name) != [project.web]))
        _check_served(team, name, project)


@_needs("git")
def delete_branch(team: Team, rng: Random):
    """Sometimes the server is unreachable at first, which must remove nothing."""
    if not team.repository.branches:
        return False
    name, is_down = rng.choice(sorted(team.repository.branches)), rng.random() < 0.3
    team.record(f"{name} is deleted{' while the branches cannot be listed' * is_down}")
    del team.repository.branches[name]
    if is_down:
        team.repository.lists_branches = False
        team.terminal.wait(BRANCH_DELAY)
        team.previews.check_promised()
        team.repository.lists_branches = True
    team.previews.removed(name)
    return True


@_needs()
def remove_preview(team: Team, rng: Random):
    if not (names := sorted(team.previews.active())):
        return False
    name, whole = rng.choice(names), team.is_whole()
    stack = team.previews.active()[name].stack
    team.previews.release(name)
    result = team.run(f"preview rm {STACK} {name}")
    require("failure", result.code == 0 or not whole, f"`preview rm` fails: {result.text}")
    if result.code == 0:
        team.previews.removed(name)
        if whole and "as soon as possible" not in result.text:
            team.previews.check_gone(stack, at_once=True)
    return True


@_needs()
def let_previews_expire(team: Team, rng: Random):
    if not (names := team.previews.active()):
        return False
    team.record("nobody deploys a preview for a while")
    team.terminal.wait(max(min(map(team.previews.gone_after.get, names)) - team.now(), 0.0))
    return True


OPENING = {deploy_preview: 1, push_branch: 1}
ACTIONS = OPENING | {delete_branch: 2, remove_preview: 2, let_previews_expire: 1}
"""The weight of each action. Faults strike while they run."""

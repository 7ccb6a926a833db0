"""Generates the case of a seed.

It avoids what Docker Compose itself decides by a race. For example, a failed start cancels the concurrent ones, so a
project with an obstacle is a chain of dependencies.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from random import Random

from tests.scenarios.seeds.cases import Case, Service, Step

STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
ACTOR = "/control/actor"

_NAMES = ("test_db", "cache", "api", "web", "worker")
_NEIGHBOR = "app_test"
"""With a service `db`, this project spells the same name as `app` with `test_db`."""
_OBSTACLES = ("program", "user", "bind", "crashing", "unhealthy", "port")

Services = Sequence[Service]


def generate(seed: int) -> Case:
    rng = Random(seed)
    obstacle = rng.choice(_OBSTACLES) if rng.random() < 0.35 else None
    services = _choose_services(rng, chain=obstacle is not None)
    projects: dict[str, tuple[Service, ...]] = {}
    steps: list[Step] = []
    if obstacle == "port" or rng.random() < 0.12:
        projects[_NEIGHBOR] = (Service(rng.choice(("db", "proxy", "proxy")), publishes=obstacle == "port"),)
        steps.append(_compose("up", "-d", project=_NEIGHBOR))
    if obstacle:
        index = rng.randrange(len(services))
        services = _add_obstacle(services, index, obstacle)
        steps += _up(rng, services)
        steps += _remove_obstacle(rng, services[index], obstacle)
    projects["app"] = tuple(services)
    steps += _up(rng, services)
    # Names are looked up only here, where their containers should run.
    steps += _probe(rng, services)
    commands = rng.randint(3, 5)
    while sum(step.action == "compose" for step in steps) < commands:
        steps += rng.choice(_EPISODES)(rng, services)
    if rng.random() < 0.1:
        steps.append(_conflicting_up(rng, services))
    return Case(projects, tuple(steps))


def _choose_services(rng: Random, *, chain: bool) -> list[Service]:
    names = _NAMES[: rng.choice((1, 2, 2, 2, 2, 3, 3, 4, 5))]
    lingering = rng.random() < 0.2
    services = [_choose_service(rng, name, lingering) for name in names]
    if rng.random() < 0.35:  # a test run, which may abort
        services = [replace(service, restart="no", replicas=1) for service in services]
    conditions: dict[str, str] = {}
    for index in range(1, len(services)):
        if not chain and rng.random() < (0.7 if lingering else 0.2):
            continue
        target = index - 1 if chain else rng.randrange(index)
        name = names[target]
        if name not in conditions:
            conditions[name] = rng.choice((STARTED, HEALTHY, HEALTHY, COMPLETED))
            services[target] = _fit_condition(rng, services[target], conditions[name])
        services[index] = replace(services[index], depends_on={name: conditions[name]})
    return services


def _choose_service(rng: Random, name: str, lingering: bool) -> Service:
    service = Service(
        name,
        restart=rng.choice(("no", "no", "always", "unless-stopped", "on-failure")),
        replicas=2 if rng.random() < 0.15 else 1,
        health="healthy" if rng.random() < 0.1 else None,
        on_sigterm="linger" if lingering else rng.choice(("exit", "exit", "exit", "fail", "fail", "ignore")),
        extends=rng.choice(("empty", "settings")) if rng.random() < 0.06 else None,
    )
    if rng.random() < 0.1:
        source = rng.choice(("small", "small", "empty", "large", "directory"))
        return replace(service, mounts=rng.choice(("secrets", "configs")), source=source)
    return service


def _fit_condition(rng: Random, service: Service, condition: str) -> Service:
    if condition == HEALTHY:
        return replace(service, health=rng.choice(("healthy", "healthy", "starting")))
    if condition == COMPLETED:
        return replace(service, restart="no", health=None, quick=rng.random() < 0.3)
    return service


def _add_obstacle(services: Services, index: int, obstacle: str) -> list[Service]:
    service = replace(services[index], replicas=1)
    if obstacle == "port":
        service = replace(service, publishes=True)
    elif obstacle == "unhealthy":
        service = replace(service, health="unhealthy", quick=False)
    elif obstacle == "crashing":
        service = replace(service, obstacle=obstacle, health="healthy", quick=False)
    else:
        service = replace(service, obstacle=obstacle)
    changed = [*services[:index], service, *services[index + 1 :]]
    if obstacle in ("unhealthy", "crashing") and index + 1 < len(services):
        changed[index + 1] = replace(changed[index + 1], depends_on={service.name: HEALTHY})
    return changed


def _remove_obstacle(rng: Random, service: Service, obstacle: str) -> Iterator[Step]:
    if obstacle == "port":
        yield _compose("stop", project=_NEIGHBOR)
        if rng.random() < 0.5:
            yield _compose("start", project=_NEIGHBOR)
            yield _compose("down", project=_NEIGHBOR)
    elif obstacle == "unhealthy":
        yield Step("healthy", (service.name,))
    else:
        if obstacle == "crashing":
            yield _compose("stop")  # or the end of the back-off would decide when the repair takes effect
        yield Step("repair", (service.name,))


def _compose(*arguments: str, project: str = "app") -> Step:
    return Step("compose", arguments, project)


def _jobs(services: Services) -> set[str]:
    """Return the names of the services whose completion is awaited."""
    return {name for service in services for name, how in service.depends_on.items() if how == COMPLETED}


def _up(rng: Random, services: Services) -> Iterator[Step]:
    attached = rng.random() < (0.6 if all(map(_can_abort, services)) else 0.2)
    flags = _attached_flags(rng, services) if attached else [rng.choice(("-d", "-d", "--wait"))]
    named = [services[-1].name] if rng.random() < 0.1 else []
    yield _compose("up", *flags, *named)
    yield from _meet_conditions(rng, services)
    if any(flag.startswith(("--abort", "--exit-code")) for flag in flags):
        yield from _exit(rng, services)


def _attached_flags(rng: Random, services: Services) -> list[str]:
    flags: list[str] = []
    if all(map(_can_abort, services)):
        flags += rng.choice(([], ["--abort-on-container-exit"], ["--abort-on-container-failure"]))
        flags += rng.choice(([], ["--exit-code-from", services[-1].name]))
    name = rng.choice(services).name
    return flags + rng.choice(
        ([], [], [], ["--attach-dependencies"], ["--attach", name], ["--no-attach", name])
    )


def _conflicting_up(rng: Random, services: Services) -> Step:
    """Return an `up` with a flag that detaches, and one that needs it attached."""
    name = services[-1].name
    aborts = (["--abort-on-container-exit"], ["--abort-on-container-failure"], ["--exit-code-from", name])
    attaches = (["--attach-dependencies"], ["--attach", name])
    return _compose("up", rng.choice(("-d", "--wait")), *rng.choice(aborts + attaches))


def _can_abort(service: Service) -> bool:
    """Return whether an abort at the service's exit races with nothing: no start, restart or other replica."""
    exits_by_itself = service.quick or service.obstacle == "crashing"
    return not exits_by_itself and service.restart == "no" and service.replicas == 1


def _meet_conditions(rng: Random, services: Services) -> Iterator[Step]:
    """Yield the steps that a starting command waits for. Some come only after the command was disturbed."""
    for service in services:
        if service.health == "starting":
            step = Step("healthy", (service.name,))
        elif service.name in _jobs(services) and not service.quick:
            step = Step("exit", (service.name, rng.choice("00003")))
        else:
            continue
        if rng.random() < 0.3:
            yield rng.choice((Step("interrupt"), _compose("down"), _compose("stop")))
        yield step


def _probe(rng: Random, services: Services) -> Iterator[Step]:
    lasting = [service for service in services if service.name not in _jobs(services)]
    if rng.random() < 0.15:
        yield _compose("exec", "-T", rng.choice(lasting).name, ACTOR, "resolve", rng.choice(lasting).name)
    for service in lasting:
        if service.mounts:
            if rng.random() < 0.6:
                yield Step("edit", (service.name,))
            yield _compose("exec", "-T", service.name, ACTOR, "checksum")


def _exit(rng: Random, services: Services) -> Iterator[Step]:
    yield Step("exit", (rng.choice(services).name, rng.choice("013")))


def _change_state(rng: Random, services: Services) -> Iterator[Step]:
    command = rng.choice(("stop", "restart", "restart", "down"))
    named = [rng.choice(services).name] if command != "down" and rng.random() < 0.3 else []
    yield _compose(command, *named)
    if command == "down":
        yield from _up(rng, services)
    elif command == "stop":
        yield _compose("start")
        yield from _meet_conditions(rng, services)


def _lose_dependency(rng: Random, services: Services) -> Iterator[Step]:
    dependents = [service for service in services if service.depends_on]
    if not dependents:
        return
    dependent = rng.choice(dependents)
    [(name, condition)] = dependent.depends_on.items()
    loses_health = condition == HEALTHY and rng.random() < 0.7
    yield Step("unhealthy", (name,)) if loses_health else _compose("stop", name)
    yield rng.choice((Step("exit", (dependent.name, "1")), _compose("up", "-d")))
    if loses_health:
        yield Step("healthy", (name,))
    else:
        yield _compose("start", name)
        yield from _meet_conditions(rng, services)


def _follow_logs(rng: Random, services: Services) -> Iterator[Step]:
    name = rng.choice(services).name
    yield _compose("logs", "-f", *rng.choice(([], [name])))
    yield rng.choice((_compose("stop"), _compose("down"), Step("exit", (name, "0")), Step("interrupt")))


def _look_inside(rng: Random, services: Services) -> Iterator[Step]:
    listing = _compose("ps", "--all", "--format", "{{.Service}} {{.State}}")
    yield rng.choice((listing, _compose("exec", "-T", services[-1].name, ACTOR, "leave-child")))


def _interrupt(rng: Random, services: Services) -> Iterator[Step]:
    yield _compose("up")
    yield from _meet_conditions(rng, services)
    yield Step("interrupt")


_EPISODES = (
    _up,
    _exit,
    _change_state,
    _change_state,
    _lose_dependency,
    _lose_dependency,
    _follow_logs,
    _look_inside,
    _interrupt,
)

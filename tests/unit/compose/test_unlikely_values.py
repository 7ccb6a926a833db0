"""The warnings about `x-pyswarm` numbers that cannot take effect, or that likely mean something else."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from compose import model, shapes
from compose.convert import convert_stack
from compose.errors import Problem
from compose.load import load_project
from pyswarm.objects import Cluster
from pyswarm.rules.stacks.unlikely_values import (
    COPY_INTERVAL_RULES,
    DOMAIN_RULES,
    PREVIEW_RULES,
    SERVICE_RULES,
)
from tests.unit.cli_manager import CliManager
from tests.unit.rounds import network, node

NEEDS_NO_RULE = {
    **dict.fromkeys(
        ("domains.timeout", "canary.for", "auto_update.every", "failover"),
        "it needs a unit, and validation refuses a time that is too short to work",
    ),
    **dict.fromkeys(("generate.length", "previews.limit"), "every count that validation accepts applies"),
    **dict.fromkeys(
        (f"backup.keep.{period}" for period in ("last", "hourly", "daily", "weekly", "monthly", "yearly")),
        "restic counts only the periods that have a backup, so each count applies at any interval",
    ),
    "backup.every": "validation refuses less than 1m, except for 0s, which turns the schedule off",
    "backup.point_in_time": "it needs a unit, and validation refuses less than 1h",
    "copies": "it depends on the cluster, and the leader warns if there are too few nodes",
    "domains.port": "a container may listen on any port",
}
LIMITED = "deploy: {resources: {limits: {cpus: '1', memory: 1g, pids: 100}}}"
RESERVED = "deploy: {resources: {reservations: {cpus: '0.25'}}}"
BURSTING = "deploy: {resources: {reservations: {cpus: '0.25'}, limits: {cpus: '1'}}}"


def web(extension: str, attributes: str = LIMITED) -> str:
    return f"services: {{web: {{image: web, {attributes}, x-pyswarm: {{{extension}}}}}}}\n"


CPU = "autoscale: {cpu: VALUE}"
PROCESSES = web("autoscale: {metric: pids, target: VALUE}")
STARTING_DEADLINE = web("schedule: {cron: '@daily', starting_deadline: VALUE}")
COPIES = "x-pyswarm: {copies: 2, every: VALUE}"
PER_SLOT = (
    web("volumes_per_slot: true, volumes_move_after: VALUE", "volumes: ['db:/d']") + "volumes: {db: {}}"
)
PREVIEWS = web("") + "x-pyswarm: {previews: {domain: try.test, expire_after: VALUE}}"
ERROR_RATE = web("domains: a.test, canary: {max_error_rate: VALUE}")
CASES = [
    ("autoscale.cpu", web(CPU), "70%", "70", "7000% of the limit: did you mean 70%?"),
    ("autoscale.cpu", web(CPU), "90%", "91%", "below 90%"),
    ("autoscale.cpu", web(CPU), "0.7", "0.7%", "did you mean 70%?"),
    ("autoscale.cpu", web(CPU), "5%", "0", "ignored"),
    ("autoscale.cpu", web(CPU, RESERVED), "400%", "70", "of the reservation: did you mean 70%?"),
    ("autoscale.cpu", web(CPU, BURSTING), "360%", "370%", "below 363%"),
    ("autoscale.memory", web("autoscale: {memory: VALUE}"), "80%", "512", "not an amount"),
    ("autoscale.memory", web("autoscale: {memory: VALUE}"), "0.9", "1", "below 90%"),
    ("autoscale.target", PROCESSES, "90", "95", "limit of 100 processes"),
    ("autoscale.target", PROCESSES, "2", "0.7", "not a fraction"),
    ("autoscale.target", PROCESSES, "2", "0", "ignored"),
    ("autoscale.target", web("autoscale: {metric: network_rx, target: VALUE}"), "5000", "5", "5000000"),
    ("autoscale.min", web("autoscale: {cpu: 70%, min: VALUE}"), "1", "0", "never scales to 0"),
    ("autoscale.max", web("autoscale: {cpu: 70%, min: VALUE}"), "9", "10", "both 10"),
    ("autoscale.cooldown", web("autoscale: {cpu: 70%, cooldown: VALUE}"), "0s", "5ms", "5s or 5m?"),
    ("canary.weight", web("domains: a.test, canary: {weight: VALUE}"), "0.5%", "0.1%", "mean 10%?"),
    ("canary.max_error_rate", ERROR_RATE, "1%", "1", "mean 1%?"),
    ("schedule.history", web("schedule: {cron: '@daily', history: VALUE}"), "1", "0", "latest run"),
    ("schedule.starting_deadline", STARTING_DEADLINE, "10s", "0s", "skips every run"),
    ("schedule.starting_deadline", STARTING_DEADLINE, "1s", "-1s", "negative"),
    ("schedule.timeout", web("schedule: {cron: '@daily', timeout: VALUE}"), "30m", "30ms", "30m?"),
    ("max_concurrent", web("schedule: '@daily', max_concurrent: VALUE"), "1", "4", "`replicas: 4`"),
    ("progress_deadline", web("progress_deadline: VALUE"), "0s", "10ms", "10m?"),
    ("restart_max_delay", web("restart_max_delay: VALUE"), "5s", "2s", "waits 5s, not 2s"),
    ("restart_max_delay", web("restart_max_delay: 30s", "restart: VALUE"), "always", "'no'", "never"),
    ("volumes_move_after", PER_SLOT, "0s", "30ms", "30m?"),
    ("domains.max_body_size", web("domains: [{host: a.test, max_body_size: VALUE}]"), "1k", "64", "64m?"),
    ("previews.expire_after", PREVIEWS, "30m", "1m", "30d"),
    ("every", web("", "volumes: ['db:/d']") + f"volumes: {{db: {{{COPIES}}}}}", "10s", "0s", "write 10s"),
    ("every", web("", f"volumes: [{{type: bind, source: ./d, target: /d, {COPIES}}}]"), "1h", "0s", "10s"),
]


def advice_for(directory: Path, text: str) -> tuple[Problem, ...]:
    file = directory / "compose.yml"
    file.write_text(text)
    return convert_stack(load_project([file], environ={}, project_name="shop"), "shop").advice


@pytest.mark.parametrize(
    ("key", "template", "sensible", "unlikely", "meaning"), CASES, ids=[key for key, *_ in CASES]
)
def test_only_the_unlikely_value_gets_a_warning(tmp_path, key, template, sensible, unlikely, meaning):
    assert not advice_for(tmp_path, template.replace("VALUE", sensible))
    [warning] = advice_for(tmp_path, template.replace("VALUE", unlikely))
    assert warning.path.replace("[0]", "").endswith(f"x-pyswarm.{key}")
    assert warning.position.line
    assert meaning in warning.message


def numeric_keys(shape: shapes.Shape, *path: str) -> Iterator[str]:
    if isinstance(shape, (shapes.Int, shapes.Float, shapes.Size, shapes.Duration, shapes.Microseconds)):
        yield ".".join(path)
    elif isinstance(shape, shapes.Obj):
        for key, field in shape.fields.items():
            yield from numeric_keys(field, *path, key)
    elif inner := getattr(shape, "inner", None):
        yield from numeric_keys(inner, *path)


def test_every_numeric_key_has_a_tested_rule_or_needs_none():
    parts = (model.PyswarmProject, model.Pyswarm, model.PyswarmVolume, model.PyswarmMount)
    declared = {key for part in parts for key in numeric_keys(part.shape)}
    with_rule = {
        *SERVICE_RULES,
        *COPY_INTERVAL_RULES,
        *(f"domains.{key}" for key in DOMAIN_RULES),
        *(f"previews.{key}" for key in PREVIEW_RULES),
    }
    assert declared - with_rule == set(NEEDS_NO_RULE)
    assert with_rule == {key for key, *_ in CASES}


@pytest.fixture
def swarm(tmp_path):
    objects = [Cluster(id="c"), node("n"), network("ingress", ingress=True), network("bridge")]
    with CliManager(tmp_path, node_id="n", objects=objects) as manager:
        yield manager


def test_checks_plans_and_repeated_deploys_warn_and_strict_does_not_refuse(swarm, tmp_path):
    file = tmp_path / "compose.yml"
    file.write_text(web("autoscale: {cpu: 70}"))
    deploy = ("stack", "deploy", "-d", "--strict", "--resolve-image=never", "-c", str(file), "shop")
    for command in (
        ("compose", "-f", str(file), "check", "--strict"),
        ("compose", "-f", str(file), "-p", "local", "--dry-run", "up", "-d"),
        deploy,
        deploy,
        ("stack", "plan", "--resolve-image=never", "-c", str(file), "shop"),
    ):
        result = swarm(*command)
        assert (result.exit_code, result.stderr.count("did you mean 70%?")) == (0, 1), result.stderr


def test_the_domain_flags_warn_about_the_domain_that_they_set(swarm):
    domain = "--domain=a.test,port=80,max-body-size=64"
    created = swarm("service", "create", "-d", "--no-resolve-image", "--name=web", domain, "web")
    assert "did you mean 64m?" in created.stderr
    updated = swarm("service", "update", "-d", "--domain-add=b.test,port=80,max-body-size=8", "web")
    assert "did you mean 8m?" in updated.stderr
    assert "64m" not in updated.stderr

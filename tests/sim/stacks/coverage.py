"""What the histories cover, and the reason for each Compose key and command that they leave out."""

import fnmatch
import re
from collections.abc import Collection, Iterator
from pathlib import Path

import click

from cli.main import cli
from tests.sim.stacks.project import FEATURES

_PROXY = "it changes only the proxy's configuration, and the simulated nodes run no proxy"
_METRIC = "it is another input of the rule that `autoscale.cpu` exercises"
_HOOK = "the agent runs it around a snapshot, which is simulated"
_TRUST = "the simulation has no certificates or encryption"

KEYS_LEFT_OUT = {
    **dict.fromkeys(
        (
            f"domains.{key}"
            for key in (
                *("port", "protocol", "strip_prefix", "redirect", "https_redirect", "max_body_size"),
                *(
                    "timeout",
                    "request_headers",
                    "response_headers",
                    "sticky",
                    "compress",
                ),
                *("rate_limit", "take_from", "check", "reuse_connections"),
            )
        ),
        _PROXY,
    ),
    **dict.fromkeys(("previews.basic_auth", "previews.allow", "maintenance_page"), _PROXY),
    **dict.fromkeys(
        ("domains.path", "domains.basic_auth", "domains.allow", "domains.open_paths"),
        "the steps of `guards.py` set it",
    ),
    **dict.fromkeys(
        ("domains.sign_in", "previews.sign_in"), "the steps of `sign_in.py` set it with --domain"
    ),
    **dict.fromkeys(("domains.certificate", "domains.key"), _TRUST),
    **dict.fromkeys(("autoscale.memory", "autoscale.metric", "autoscale.target"), _METRIC),
    **dict.fromkeys(("before", "after"), _HOOK),
    "dump": "the agent runs a real server's tools",
    "schedule.schedule": "it is another name for `schedule.cron`",
    "backup.keep": "the agent applies it to restic's snapshots",
    "backup.point_in_time": "the agent runs a real server's tools, and restic",
    "per_node": "each node then has its own data, which nothing moves, copies or backs up",
    "cloud_metadata": "it changes only packet filters, and the simulated nodes have none",
    "shared_binds": "the simulated nodes have no directories",
    "on_conflict": "the agent applies it to files, and simulated volumes have none",
}
READING = (
    "ls, ps, inspect, logs, status, why, info, version, events, history, images, stats, top, df, diff, plan, "
    "config, export, services, backups, deploy-log, extract, files, save, completion, port-forward, ui"
)
"""The last words of the commands that change nothing in the cluster."""
NEUTRAL_FLAGS = (
    "--quiet",
    "--format",
    "--project-name",
    "--dry-run",
    "--list",
    "--status",
    "--message",
    "--reveal",
)
"""They change a command's output or how it reads names, or make it change nothing."""
ANSWERING_FLAGS = ("--accept",)
"""`Team.run` gives them to any command that is refused."""
COMMANDS_LEFT_OUT = {
    "it sets up or changes a real machine and its daemons": (
        "init, join, leave, rejoin, setup, start, upgrade, doctor, migrate, lab, node add, swarm init, swarm join, "
        "swarm leave"
    ),
    "it restarts a real manager; `recover` and `restore_older_state` call its code for records and volumes": (
        "restore, swarm restore"
    ),
    "the three simulated machines are all managers for good; `tests.sim` removes nodes": (
        "node rm, node promote, node demote"
    ),
    "it changes no stack; tests/sim/test_planned_reboots.py generates its request": "node reboot",
    "it is another name for a command that is generated": "deploy, swarm backup",
    _TRUST: "ca, unlock, unlock-key, join-token, swarm ca, swarm unlock, swarm unlock-key, swarm join-token",
    "it needs a proxy, an ACME server or a DNS provider; `tests.sim.dns` has the last": "domain, stack maintenance",
    "it needs a container's real processes and files": "exec, task exec, cp, kill, run, container, database",
    "it works through the local agent's socket and real images": "compose",
    "it needs a node's real image store": "image, build, import, load, pull, push, rmi, tag, system prune",
    "it changes only files on the client": "context, login, logout",
    "it changes who may sign in, and no stack; see tests/unit/access": "user sso, user password, user rm, user update",
    "it lifts the isolation that the model checks; see tests/unit/access": "preview allow",
    "the model needs its channel, and nothing is delivered": "notification rm, notification test",
    "the application has no configs, secrets or networks of its own": (
        "config, secret rm, secret update, network rm, network update, network prune"
    ),
    "the model knows only the services of the project's files; `tests.sim` creates others": (
        "service create, stack import"
    ),
    "a simulated disk always returns; tests/e2e/test_missing_disk.py gives one up": "service start-empty",
    "it changes no existing stack; the previews' histories cover its record and its removal": "stack copy, stack keep",
    "it needs real restic": "volume verify",
    "a webhook only hastens the next poll": "stack git webhook",
    "a history keeps the source, the generated value and the cluster settings that it began with": (
        "stack git disconnect, stack env generate, swarm update"
    ),
}
"""The changing commands, or whole groups, that no history runs, by reason."""
FLAGS_LEFT_OUT = {
    "the history only sets it up, and nothing that the model checks depends on how": {
        "network create": "attachable aux-address gateway internal ip-range ipam-* ipv? label opt scope subnet",
        "notification add": "on stack heartbeat",
        "secret create": "label *driver",
        "volume update": "label-add",
    },
    "it is another way to supply the same files or values": {
        "stack deploy": "env-file profile project-directory strict ref path git-secret watch",
        "stack env set": "env-file stdin from",
        "backup": "secret-file",
    },
    "it ends in the same deploy, after a temporary copy that changes no existing stack": {
        "stack deploy": "rehearse",
    },
    "it skips a question that is asked only on a terminal": {"*": "yes"},
    "it concerns processes, files, networks or resources, which simulated containers lack": {
        "service update": (
            "config-* secret-* container-label-* label-* dns-* env-* generic-resource-* group-* host-* network-* "
            "publish-* sysctl-* ulimit-* cap-* args endpoint-mode entrypoint health-* no-healthcheck hostname init "
            "limit-* reserve-* log-* oom-score-adj read-only stop-* tty user workdir"
        ),
        "stack run": "entrypoint env no-tty user workdir",
        "stack deploy": "bind",
        "stack rollback": "keep-secrets",
        "volume create": "driver opt",
        "volume restore": "path",
    },
    "the project has no step; tests/unit/deployer/test_steps.py rolls back past one": {
        "stack rollback": "skip-step",
    },
    "the project's files, a storm or `tests.sim` set the same part of the spec": {
        "service update": "constraint-* domain-* max-concurrent replicas-max-* restart-* update-* rollback-*",
        "node update": "label-*",
    },
    "the simulated registry and builder need no login, and have every image": {
        "stack deploy": "resolve-image with-registry-auth no-build",
        "service update": "no-resolve-image with-registry-auth",
    },
    "it configures a real machine's daemons": {
        "node update": "role *-addr *registry-* *-proxy* generic-resource-* engine-label-* log-format",
    },
    "it needs real restic, etcd or archive files": {
        "backup": "keep point-in-time now encrypt passphrase-file images volumes take-over new-repository",
        "volume backup": "new-repository",
    },
    "no step has been written for it": {
        "backup": "every off",
        "stack close": "from",
        "stack env set": "previews copies",
        "stack env unset": "deploy previews copies",
        "preview rm": "detach",
        "service update": "placement-pref-*",
    },
}
"""The flags of the other commands that no history gives, by reason and command. They may have wildcards."""


def list_changes() -> set[str]:
    """Return each changing command, alone and with each of its flags."""
    changes = set()
    for name, command in list_commands():
        if name.split()[-1] not in READING.split(", "):
            flags = set(list_flags(command).values()).difference(NEUTRAL_FLAGS, ANSWERING_FLAGS)
            changes |= {name, *(f"{name} {flag}" for flag in flags)}
    return changes


def match_reasons(changes: Collection[str]) -> dict[str, set[str]]:
    """Return the changes that each entry in the tables of reasons leaves out."""
    names = [name for names in COMMANDS_LEFT_OUT.values() for name in names.split(", ")]
    flags = [
        f"{command} --{flag}"
        for commands in FLAGS_LEFT_OUT.values()
        for command, flags in commands.items()
        for flag in flags.split()
    ]
    by_name = {name: {c for c in changes if f"{c} ".startswith(f"{name} ")} for name in names}
    return by_name | {flag: set(fnmatch.filter(changes, flag)) for flag in flags}


def documented_keys() -> set[str]:
    """Return the `x-pyswarm` keys from their reference page, which is generated from the loader's model."""
    page = Path(__file__).parents[3] / "docs/reference/x-pyswarm.md"
    return set(re.findall(r"^\| `([\w.]+)` \|", page.read_text(), re.MULTILINE))


def keys_in(value: object, prefix: str | None = None) -> Iterator[str]:
    """Yield the dotted keys below each `x-pyswarm` in a Compose file."""
    for item in value if isinstance(value, list) else ():
        yield from keys_in(item, prefix)
    for key, inner in value.items() if isinstance(value, dict) else ():
        if prefix is None:
            yield from keys_in(inner, "" if key == "x-pyswarm" else None)
        else:
            yield from (prefix + key, *keys_in(inner, f"{prefix}{key}."))


def list_commands(command: click.Command = cli, name: str = "") -> Iterator[tuple[str, click.Command]]:
    """Yield each command that `--help` shows, with its full name."""
    if not isinstance(command, click.Group):
        yield name, command
        return
    context = click.Context(command)
    for word in command.list_commands(context):
        if not (inner := command.get_command(context, word)).hidden:
            yield from list_commands(inner, f"{name} {word}".strip())


def list_flags(command: click.Command) -> dict[str, str]:
    """Return the long name of each of a command's flags, by each of its spellings."""
    options = (option for option in command.params if isinstance(option, click.Option) and not option.hidden)
    return {spelling: max(option.opts, key=len) for option in options for spelling in option.opts}


def parse_usage(line: str) -> set[str]:
    """Return the command and the flags that a command line exercises."""
    command, words, name = cli, line.split(), "command:"
    while isinstance(command, click.Group):
        name += f" {words[0]}"
        command = command.get_command(click.Context(command), words.pop(0))
    flags, given = list_flags(command), {word.partition("=")[0] for word in words}
    return {name, *(f"{name} {flags[flag]}" for flag in given & flags.keys())}


def pair(feature: str, event: str) -> str:
    return f"pair: {feature} + {event}"


def pair_table(exercised: Collection[str], events: Collection[str]) -> str:
    """Return which events have happened while which features were on."""
    missing = {event: [f for f in FEATURES if pair(f, event) not in exercised] for event in events}
    total = len(events) * len(FEATURES)
    count = total - sum(map(len, missing.values()))
    lines = [
        f"{event:20} {f'all features but: {gaps}' if (gaps := ', '.join(features)) else 'all features'}"
        for event, features in missing.items()
    ]
    return "\n".join([*lines, f"{count} of {total} pairs of a feature and an event ({count / total:.0%})"])

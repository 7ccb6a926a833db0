"""Applies the instructions that change a stage's configuration or variables.

Each function in `SETTERS` returns the instruction's expanded arguments, for the image's history.
"""

import json
import re
from collections.abc import Callable, Mapping, Sequence

from node_agent.images.builds.plan.flags import Flags
from node_agent.images.builds.plan.scope import Scope, written_paths
from pyswarm.docker.units import GO_TIME_UNITS, parse_duration
from pyswarm.errors import Invalid
from pyswarm.images.budget import Budget
from pyswarm.images.instructions import Instruction, exec_form
from pyswarm.rules.containers.signals import signal_number

_PORTS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(?:/(tcp|udp|sctp|))?")
_PORT_COST = 32
"""What the memory for one exposed port counts in the budget."""
_HEALTH_DURATIONS = {
    "interval": "Interval",
    "timeout": "Timeout",
    "start-period": "StartPeriod",
    "start-interval": "StartInterval",
}


def _declare_arguments(instruction: Instruction, scope: Scope) -> str:
    declared: list[str] = []
    for word in instruction.words:
        name, equals, default = word.partition("=")
        if not name:
            raise Invalid(f"ARG {word} has no name: write NAME or NAME=default")
        if name in scope.outline.request.args:
            value = scope.outline.request.args[name]
        elif equals:
            value = scope.expand(default)
        else:
            value = scope.outline.global_arguments.get(name)
        if value is not None:
            scope.outline.budget.spend(len(value))
            scope.variables[name] = value
        declared.append(name)  # without the value, which is often a password
    return " ".join(declared)


def _set_env(instruction: Instruction, scope: Scope) -> str:
    values = _assignments(instruction, scope)
    scope.env.update(values)
    scope.variables.update(values)
    return _format_assignments(values)


def _set_labels(instruction: Instruction, scope: Scope) -> str:
    values = _assignments(instruction, scope)
    scope.config.setdefault("Labels", {}).update(values)
    return _format_assignments(values)


def _assignments(instruction: Instruction, scope: Scope) -> Mapping[str, str]:
    """Expand all assignments before any takes effect: in `ENV A=1 B=$A`, B gets the previous value of A."""
    words = instruction.words
    if "=" not in words[0] and len(words) > 1:  # the old form, `ENV NAME some value`
        words = [f"{words[0]}={instruction.arguments.removeprefix(words[0]).strip()}"]
    values: dict[str, str] = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not name or not equals:
            raise Invalid(f"{word} has no {'value' if name else 'name'}: write NAME=value")
        values[scope.expand(name)] = scope.expand(value)
    return values


def _format_assignments(values: Mapping[str, str]) -> str:
    return " ".join(f"{name}={value}" for name, value in values.items())


def _set_working_dir(instruction: Instruction, scope: Scope) -> str:
    path = scope.expand(instruction.rest)
    if not path.startswith("/"):  # BuildKit records an absolute path as it is written
        path = scope.absolute(path)
    scope.config["WorkingDir"] = path
    return path


def _set_user(instruction: Instruction, scope: Scope) -> str:
    scope.config["User"] = scope.expand(instruction.rest)
    return scope.user


def _set_author(instruction: Instruction, scope: Scope) -> str:
    scope.author = instruction.rest
    return instruction.rest


def _set_stop_signal(instruction: Instruction, scope: Scope) -> str:
    signal = scope.expand(instruction.rest)
    signal_number(signal, "STOPSIGNAL")  # raises Invalid for an unknown signal
    scope.config["StopSignal"] = signal
    return signal


def _add_volumes(instruction: Instruction, scope: Scope) -> str:
    paths = [scope.expand(word.strip()) for word in written_paths(instruction)]
    if not all(paths):
        raise Invalid("VOLUME has an empty path: set the variable that it uses, or remove it")
    scope.config.setdefault("Volumes", {}).update({path: {} for path in paths})
    return f"[{' '.join(paths)}]"


def _expose_ports(instruction: Instruction, scope: Scope) -> str:
    words = scope.expand(instruction.rest).split()
    ports = [port for word in words for port in _single_ports(word, scope.outline.budget)]
    scope.config.setdefault("ExposedPorts", {}).update({port: {} for port in ports})
    return f"[{' '.join(ports)}]"


def _single_ports(word: str, budget: Budget) -> Sequence[str]:
    match = _PORTS.fullmatch(word.rpartition(":")[2].lower())
    ports = range(int(match[1]), int(match[2] or match[1]) + 1) if match else ()
    if match is None or not ports or ports[-1] > 65535:
        raise Invalid(f"EXPOSE {word}: write PORT or FIRST-LAST, optionally with /tcp, /udp or /sctp")
    budget.spend(len(ports) * _PORT_COST)
    return [f"{port}/{match[3] or 'tcp'}" for port in ports]


def _set_shell(instruction: Instruction, scope: Scope) -> str:
    shell = exec_form(instruction.rest)
    if not shell:
        raise Invalid('SHELL needs a JSON list, such as ["/bin/bash", "-c"]')
    scope.config["Shell"] = shell
    return json.dumps(shell)


def _set_cmd(instruction: Instruction, scope: Scope) -> str:
    scope.config["Cmd"] = scope.argv(instruction.rest)
    scope.has_own_cmd = True
    return json.dumps(scope.config["Cmd"])


def _set_entrypoint(instruction: Instruction, scope: Scope) -> str:
    scope.config["Entrypoint"] = scope.argv(instruction.rest)
    if not scope.has_own_cmd:  # the base's command was meant for the base's entrypoint
        scope.config.pop("Cmd", None)
    return json.dumps(scope.config["Entrypoint"])


def _set_healthcheck(instruction: Instruction, scope: Scope) -> str:
    flags = Flags(instruction, (*_HEALTH_DURATIONS, "retries"), scope.expand)
    test = _health_test(instruction)
    settings = {} if test == ["NONE"] else _health_settings(flags)
    scope.config["Healthcheck"] = {"Test": test, **settings}
    return instruction.rest


def _health_test(instruction: Instruction) -> Sequence[str]:
    kind = instruction.words[0]
    command = instruction.arguments.removeprefix(kind).strip()
    words = exec_form(command)
    if kind.upper() == "NONE" and not command:
        return ["NONE"]
    if kind.upper() != "CMD" or not command or words == []:
        raise Invalid("write HEALTHCHECK CMD COMMAND, or HEALTHCHECK NONE")
    return ["CMD-SHELL", command] if words is None else ["CMD", *words]


def _health_settings(flags: Flags) -> Mapping[str, int]:
    retries = flags.value("retries") or "0"
    if not re.fullmatch("[0-9]{1,9}", retries):
        raise Invalid("--retries must be a number, such as 3")
    settings = {"Retries": int(retries)}
    for flag, key in _HEALTH_DURATIONS.items():
        duration = parse_duration(flags.value(flag) or "0", GO_TIME_UNITS)  # Docker's builder knows no days
        if duration is None or (duration != 0 and duration < GO_TIME_UNITS["ms"]):
            raise Invalid(f"--{flag} must be a duration of at least 1ms, such as 30s")
        settings[key] = duration
    return {key: value for key, value in settings.items() if value}


SETTERS: Mapping[str, Callable[[Instruction, Scope], str]] = {
    "ARG": _declare_arguments,
    "CMD": _set_cmd,
    "ENTRYPOINT": _set_entrypoint,
    "ENV": _set_env,
    "EXPOSE": _expose_ports,
    "HEALTHCHECK": _set_healthcheck,
    "LABEL": _set_labels,
    "MAINTAINER": _set_author,
    "SHELL": _set_shell,
    "STOPSIGNAL": _set_stop_signal,
    "USER": _set_user,
    "VOLUME": _add_volumes,
    "WORKDIR": _set_working_dir,
}

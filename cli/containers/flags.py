"""The flags of `pyswarm run` that configure the container, and their conversion to Docker's create request."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from cli.app import current_app, show_warning
from cli.lazy import option_set
from cli.parsing import values
from cli.parsing.parameters import DURATION, WHOLE_SECONDS, Parsed
from engine_api.containers import host_config
from engine_api.structs import mount_json
from engine_api.structs.fields import Json
from pyswarm.errors import Invalid
from pyswarm.specs import NetworkAttachmentSpec

# `Any`: the values of a command's options.

_SIZE = Parsed("bytes", lambda text: -1 if text == "-1" else values.size(text))
_NANOSECONDS = Parsed("duration", lambda text: round(DURATION.read(text) * 1e9))
_REPEATED: Mapping[str, Any] = {"multiple": True}
_SWITCH: Mapping[str, Any] = {"is_flag": True}

_Flags = Sequence[tuple[str, str, Mapping[str, Any], str]]
"""Flags that each set one field of the request: (spellings, field, click's settings, help)."""

_CONFIG: _Flags = (
    ("-h --hostname", "Hostname", {}, "Container host name."),
    ("-u --user", "User", {}, "Username or UID (format: <name|uid>[:<group|gid>])."),
    ("-w --workdir", "WorkingDir", {}, "Working directory inside the container."),
    ("--entrypoint", "Entrypoint", {}, "Override the image's ENTRYPOINT."),
    ("--stop-signal", "StopSignal", {}, "Signal that stops the container."),
    (
        "--stop-timeout",
        "StopTimeout",
        {"type": WHOLE_SECONDS},
        "Seconds between the stop signal and SIGKILL.",
    ),
)
_HOST: _Flags = (
    ("--rm", "AutoRemove", _SWITCH, "Remove the container and its anonymous volumes when it exits."),
    ("-P --publish-all", "PublishAllPorts", _SWITCH, "Publish all exposed ports on free ports."),
    ("-m --memory", "Memory", {"type": _SIZE}, "Memory limit."),
    ("--memory-reservation", "MemoryReservation", {"type": _SIZE}, "Soft memory limit."),
    ("--memory-swap", "MemorySwap", {"type": _SIZE}, "Limit on memory plus swap, or -1 for unlimited swap."),
    ("--cpus", "NanoCpus", {"type": Parsed("decimal", values.cpus)}, "Number of CPUs."),
    ("-c --cpu-shares", "CpuShares", {"type": int}, "Relative CPU weight."),
    ("--cpuset-cpus", "CpusetCpus", {}, "CPUs on which to run, such as 0-3."),
    ("--pids-limit", "PidsLimit", {"type": int}, "Maximum number of processes."),
    ("--shm-size", "ShmSize", {"type": _SIZE}, "Size of /dev/shm."),
    ("--init", "Init", _SWITCH, "Run an init that forwards signals and reaps processes."),
    ("--read-only", "ReadonlyRootfs", _SWITCH, "Mount the root filesystem read-only."),
    ("--privileged", "Privileged", _SWITCH, "Give extended privileges to the container."),
    ("--cap-add", "CapAdd", _REPEATED, "Add a Linux capability."),
    ("--cap-drop", "CapDrop", _REPEATED, "Drop a Linux capability."),
    ("--security-opt", "SecurityOpt", _REPEATED, "Set a security option."),
    ("--group-add", "GroupAdd", _REPEATED, "Add a supplementary group."),
    ("--add-host", "ExtraHosts", _REPEATED, "Add HOST:IP to /etc/hosts."),
    ("--dns", "Dns", _REPEATED, "Set a DNS server."),
    ("--dns-option", "DnsOptions", _REPEATED, "Set a DNS option."),
    ("--dns-search", "DnsSearch", _REPEATED, "Set a DNS search domain."),
    ("--ipc", "IpcMode", {}, "IPC namespace to use."),
    ("--pid", "PidMode", {}, "PID namespace to use."),
    ("--volumes-from", "VolumesFrom", _REPEATED, "Mount another container's volumes."),
)
_HEALTH: _Flags = (
    ("--health-interval", "Interval", {"type": _NANOSECONDS}, "Time between health checks."),
    ("--health-timeout", "Timeout", {"type": _NANOSECONDS}, "Time allowed for one health check."),
    ("--health-start-period", "StartPeriod", {"type": _NANOSECONDS}, "Time before failed checks count."),
    ("--health-retries", "Retries", {"type": int}, "Consecutive failures that make it unhealthy."),
)

container_options = option_set(
    click.option("-d", "--detach", is_flag=True, help="Run in the background, and print the container's ID."),
    click.option("-i", "--interactive", is_flag=True, help="Keep STDIN open."),
    click.option("-t", "--tty", is_flag=True, help="Allocate a pseudo-TTY."),
    click.option("-e", "--env", multiple=True, help="Set an environment variable."),
    click.option("--env-file", multiple=True, help="Read in a file of environment variables."),
    click.option("-l", "--label", multiple=True, help="Set a label."),
    click.option("-p", "--publish", multiple=True, help="Publish a port on the container's node."),
    click.option("--expose", multiple=True, help="Expose a port or a range of ports."),
    click.option("-v", "--volume", multiple=True, help="Mount a volume, or a path of the container's node."),
    click.option("--mount", multiple=True, help="Attach a filesystem mount."),
    click.option("--tmpfs", multiple=True, help="Mount a tmpfs."),
    click.option("--network", "--net", multiple=True, help="Connect the container to a network."),
    click.option("--network-alias", multiple=True, help="Add a DNS name on the first network."),
    click.option(
        "--restart", default="no", help="Restart policy: no, always, unless-stopped or on-failure[:N]."
    ),
    *(
        click.option(*spellings.split(), field, help=help, **settings)
        for spellings, field, settings, help in (*_CONFIG, *_HOST, *_HEALTH)
    ),
    click.option("--health-cmd", help="Command that checks the container's health."),
    click.option("--no-healthcheck", is_flag=True, help="Disable the image's HEALTHCHECK."),
    click.option("--device", multiple=True, help="Add a device of the node: SOURCE[:TARGET][:rwm]."),
    click.option("--sysctl", multiple=True, help="Set a kernel parameter."),
    click.option("--ulimit", multiple=True, help="Set a limit: NAME=SOFT[:HARD]."),
    click.option("--log-driver", default="", help="Logging driver (default with --rm and without -d: none)."),
    click.option("--log-opt", multiple=True, help="Set an option of the logging driver."),
)


def create_request(image: str, argv: Sequence[str], options: Mapping[str, Any]) -> Json:
    """Return the body of `POST /containers/create` that the flags stand for. Raises Invalid."""
    networks = [values.network(text) for text in options["network"]]
    if options["network_alias"] and not networks:
        raise Invalid("--network-alias needs a network: add --network NAME")
    endpoints = {
        network.target: _endpoint(network, options["network_alias"] if network is networks[0] else ())
        for network in networks
    }
    return {
        **_fields(_CONFIG, options),
        "Image": image,
        "Cmd": list(argv),
        "Env": list(values.environment(options["env"], options["env_file"], os.environ)),
        "Labels": values.pairs(options["label"]),
        "Tty": options["tty"],
        "OpenStdin": options["interactive"],
        "StdinOnce": options["interactive"] and not options["detach"],
        "ExposedPorts": {port: {} for port in _bindings((*options["expose"], *options["publish"]))},
        "Healthcheck": _healthcheck(options),
        "NetworkingConfig": {"EndpointsConfig": endpoints},
        "HostConfig": {**_host_config(options), "NetworkMode": next(iter(endpoints), "default")},
    }


def _host_config(options: Mapping[str, Any]) -> Json:
    return {
        **_fields(_HOST, options),
        "Binds": [_absolute_bind(text) for text in options["volume"]],
        "Mounts": [mount_json(values.mount(text)) for text in options["mount"]],
        "Tmpfs": {path: flags for path, _, flags in (text.partition(":") for text in options["tmpfs"])},
        "PortBindings": _bindings(options["publish"]),
        "RestartPolicy": _restart_policy(options["restart"]),
        "Devices": [_device(text) for text in options["device"]],
        "Sysctls": values.pairs(options["sysctl"]),
        "Ulimits": [
            {"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard}
            for limit in map(values.ulimit, options["ulimit"])
        ],
        "LogConfig": {"Type": _log_driver(options), "Config": values.pairs(options["log_opt"])},
    }


def _fields(flags: _Flags, options: Mapping[str, Any]) -> Json:
    return {
        field: list(options[field]) if settings is _REPEATED else options[field]
        for _, field, settings, _ in flags
        if options[field] is not None
    }


def _bindings(texts: Sequence[str]) -> Json:
    return host_config.bindings([port for text in texts for port in values.ports(text)])


def _absolute_bind(text: str) -> str:
    source, colon, rest = text.partition(":")
    if not colon or not source.startswith("."):
        return text
    path = os.path.normpath(Path.cwd() / source)
    if not current_app().is_local:
        show_warning(f"{source} is not sent to the cluster: the container mounts {path} of its node")
    return f"{path}:{rest}"


def _restart_policy(text: str) -> Json:
    name, colon, attempts = text.partition(":")
    if colon and not attempts.isdecimal():
        raise Invalid(f"invalid restart policy {text!r}: write the attempts as a number, as in on-failure:3")
    return {"Name": name, "MaximumRetryCount": int(attempts or 0)}


def _device(text: str) -> Json:
    paths = text.split(":")
    permissions = paths.pop() if len(paths) > 1 and set(paths[-1]) <= set("rwm") else "rwm"
    if len(paths) > 2 or not all(path.startswith("/") for path in paths):
        raise Invalid(f"invalid device {text!r}: use /SOURCE[:/TARGET][:rwm]")
    return {"PathOnHost": paths[0], "PathInContainer": paths[-1], "CgroupPermissions": permissions}


def _endpoint(network: NetworkAttachmentSpec, aliases: Sequence[str]) -> Json:
    return {
        "Aliases": [*network.aliases, *aliases],
        "DriverOpts": dict(network.driver_opts),
        "MacAddress": network.mac_address,
        "IPAMConfig": {"IPv6Address" if ":" in ip else "IPv4Address": ip for ip in network.addresses},
    }


def _healthcheck(options: Mapping[str, Any]) -> Json | None:
    check = dict(_fields(_HEALTH, options))
    if options["health_cmd"]:
        check["Test"] = ["CMD-SHELL", options["health_cmd"]]
    if check and options["no_healthcheck"]:
        raise Invalid("--no-healthcheck conflicts with the --health-* options")
    return {"Test": ["NONE"]} if options["no_healthcheck"] else check or None


def _log_driver(options: Mapping[str, Any]) -> str:
    """Return the log driver. The output of an attached one-off command is logged only on request."""
    private = options["AutoRemove"] and not options["detach"] and not options["log_opt"]
    return options["log_driver"] or ("none" if private else "")

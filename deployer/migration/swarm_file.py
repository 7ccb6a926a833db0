"""Converts the spec of a Swarm service to a service of a Compose file. Does no I/O.

Values that are Swarm's defaults are left out, so that the file reads like one that a person wrote."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import yaml

from compose.project import Dumper
from pyswarm.docker.dockerd import Json
from pyswarm.specs import IMAGE_LABEL, STACK_LABEL  # noqa: TID251 (only to leave it out)

Entry = dict[str, Any]  # Any: a value of a Compose file

_DIRECT_FIELDS = {
    "entrypoint": "Command",
    "command": "Args",
    "hostname": "Hostname",
    "working_dir": "Dir",
    "user": "User",
    "group_add": "Groups",
    "init": "Init",
    "tty": "TTY",
    "stdin_open": "OpenStdin",
    "read_only": "ReadOnly",
    "stop_signal": "StopSignal",
    "sysctls": "Sysctls",
    "cap_add": "CapabilityAdd",
    "cap_drop": "CapabilityDrop",
    "oom_score_adj": "OomScoreAdj",
}
"""Maps Compose attributes to the fields of Swarm's `ContainerSpec` whose values are copied unchanged."""
_CONVERTED = {
    *("Image", "Labels", "Env", "Mounts", "StopGracePeriod", "Healthcheck", "Hosts", "DNSConfig"),
    *("Secrets", "Configs", "Ulimits", "Privileges", "Isolation"),
}
_UPDATE_DEFAULTS = {"parallelism": 1, "failure_action": "pause", "monitor": "5s", "order": "stop-first"}


def service(spec: Json) -> Entry:
    """Convert a Swarm service spec to Compose attributes, except those that refer to other objects: volumes, networks,
    secrets and configs."""
    task = spec["TaskTemplate"]
    container = task["ContainerSpec"]
    dns, log = container.get("DNSConfig") or {}, task.get("LogDriver") or {}
    hosts = [line.split() for line in container.get("Hosts") or ()]
    variables = [each.partition("=") for each in container.get("Env") or ()]
    return present(
        image=container["Image"].partition("@")[0] if has_tag(container["Image"]) else container["Image"],
        **{key: container.get(field) for key, field in _DIRECT_FIELDS.items()},
        environment={name: value for name, equals, value in variables if equals},
        labels=own_labels(container),
        ports=[_port(each) for each in (spec.get("EndpointSpec") or {}).get("Ports") or ()],
        extra_hosts=[f"{name}={words[0]}" for words in hosts for name in words[1:]],
        dns=dns.get("Nameservers"),
        dns_search=dns.get("Search"),
        dns_opt=dns.get("Options"),
        ulimits=ulimits(container.get("Ulimits")),
        security_opt=_security(container.get("Privileges") or {}),
        stop_grace_period=_unless_default(duration(container.get("StopGracePeriod")), "10s"),
        healthcheck=healthcheck(container.get("Healthcheck") or {}),
        logging=present(driver=log.get("Name"), options=log.get("Options")),
        deploy=_deploy(spec),
        **{"x-pyswarm": extension(spec)},
    )


def extension(spec: Json) -> Entry:
    """Return the `x-pyswarm` keys for the Swarm settings that the Compose Specification lacks."""
    job = (spec.get("Mode") or {}).get("ReplicatedJob") or {}
    concurrent = job.get("MaxConcurrent", 1)
    return {"max_concurrent": concurrent} if 0 < concurrent < _completions(job) else {}


def _completions(job: Json) -> int:
    return job.get("TotalCompletions", job.get("MaxConcurrent", 1))


def ulimits(found: Json) -> Entry:
    return {each["Name"]: {"soft": each["Soft"], "hard": each["Hard"]} for each in found or ()}


def has_tag(image: str) -> bool:
    return ":" in image.partition("@")[0].rpartition("/")[2]


def not_converted(spec: Json) -> list[str]:
    """Return the names of the settings in a Swarm service spec that are lost in the conversion to a Compose file. This
    includes unknown settings from newer Docker versions."""
    task = spec["TaskTemplate"]
    container, resources = task["ContainerSpec"], task.get("Resources") or {}
    privileges = container.get("Privileges") or {}
    found = [
        key
        for key, value in container.items()
        if value and key not in (*_CONVERTED, *_DIRECT_FIELDS.values())
    ]
    found += [
        key for key in ("CredentialSpec", "SELinuxContext") if any((privileges.get(key) or {}).values())
    ]
    found += [key for key, value in resources.items() if value and key not in ("Limits", "Reservations")]
    if (privileges.get("Seccomp") or {}).get("Mode") == "custom":
        found.append("the custom seccomp profile")
    return found


def _security(privileges: Json) -> list[str]:
    options = {
        "no-new-privileges:true": privileges.get("NoNewPrivileges"),
        "seccomp=unconfined": (privileges.get("Seccomp") or {}).get("Mode") == "unconfined",
        "apparmor=unconfined": (privileges.get("AppArmor") or {}).get("Mode") == "disabled",
    }
    return [option for option, is_set in options.items() if is_set]


def _port(port: Json) -> str | Entry:
    protocol, published = port.get("Protocol") or "tcp", port.get("PublishedPort")
    if port.get("PublishMode") == "host" or not published:
        mode = port.get("PublishMode")
        return present(target=port["TargetPort"], published=published, protocol=protocol, mode=mode)
    return f"{published}:{port['TargetPort']}" + ("" if protocol == "tcp" else f"/{protocol}")


def healthcheck(check: Json) -> Entry:
    if check.get("Test") == ["NONE"]:
        return {"disable": True}
    return present(
        test=check.get("Test"),
        interval=duration(check.get("Interval") or None),
        timeout=duration(check.get("Timeout") or None),
        retries=check.get("Retries"),
        start_period=duration(check.get("StartPeriod") or None),
        start_interval=duration(check.get("StartInterval") or None),
    )


def _deploy(spec: Json) -> Entry:
    task = spec["TaskTemplate"]
    placement, restart = task.get("Placement") or {}, task.get("RestartPolicy") or {}
    resources = task.get("Resources") or {}
    return _mode(spec["Mode"]) | present(
        endpoint_mode=_unless_default((spec.get("EndpointSpec") or {}).get("Mode"), "vip"),
        labels=own_labels(spec),
        placement=present(
            constraints=placement.get("Constraints"),
            preferences=[
                {"spread": each["Spread"]["SpreadDescriptor"]} for each in placement.get("Preferences") or ()
            ],
            max_replicas_per_node=placement.get("MaxReplicas"),
        ),
        resources=present(
            limits=_resources(resources.get("Limits") or {}),
            reservations=_resources(resources.get("Reservations") or {}),
        ),
        restart_policy=present(
            condition=_unless_default(restart.get("Condition"), "any"),
            delay=_unless_default(duration(restart.get("Delay")), "5s"),
            max_attempts=restart.get("MaxAttempts"),
            window=duration(restart.get("Window") or None),
        ),
        update_config=_update(spec.get("UpdateConfig")),
        rollback_config=_update(spec.get("RollbackConfig")),
    )


def _mode(mode: Json) -> Entry:
    if "Replicated" in mode:
        replicas = mode["Replicated"].get("Replicas", 1)
        return {} if replicas == 1 else {"replicas": replicas}
    if "ReplicatedJob" in mode:
        return {"mode": "replicated-job", "replicas": _completions(mode["ReplicatedJob"])}
    return {"mode": "global" if "Global" in mode else "global-job"}


def _resources(amount: Json) -> Entry:
    generic = [each.get("DiscreteResourceSpec") for each in amount.get("GenericResources") or ()]
    return present(
        cpus=f"{amount['NanoCPUs'] / 1e9:g}" if amount.get("NanoCPUs") else None,
        memory=_size(amount.get("MemoryBytes")),
        pids=amount.get("Pids"),
        generic_resources=[
            {"discrete_resource_spec": {"kind": each["Kind"], "value": each["Value"]}}
            for each in generic
            if each
        ],
    )


def _update(config: Json) -> Entry:
    if not config:
        return {}
    entry = {"parallelism": config.get("Parallelism", 0)} | present(
        delay=duration(config.get("Delay") or None),
        failure_action=config.get("FailureAction"),
        monitor=duration(config.get("Monitor") or None),
        max_failure_ratio=config.get("MaxFailureRatio"),
        order=config.get("Order"),
    )
    return {key: value for key, value in entry.items() if _UPDATE_DEFAULTS.get(key) != value}


def mount(spec: Json, source: str) -> str | Entry:
    """Return an entry of `volumes`. `source` is a path, the volume's key in the file, or "" for an anonymous one."""
    kind, target = spec.get("Type") or "volume", spec["Target"]
    bind, volume, tmpfs = (spec.get(f"{each}Options") or {} for each in ("Bind", "Volume", "Tmpfs"))
    options = present(
        bind=present(
            propagation=bind.get("Propagation"), recursive="disabled" if bind.get("NonRecursive") else None
        ),
        volume=present(nocopy=volume.get("NoCopy"), subpath=volume.get("Subpath")),
        tmpfs=present(size=_size(tmpfs.get("SizeBytes")), mode=tmpfs.get("Mode")),
    )
    if kind == "bind":  # an empty directory in place of a missing source would hide the loss
        options["bind"] = {**options.get("bind", {}), "create_host_path": False}
    if options or kind != "volume" or not source or ":" in source + target:
        return present(type=kind, source=source, target=target, read_only=spec.get("ReadOnly"), **options)
    return f"{source}:{target}" + (":ro" if spec.get("ReadOnly") else "")


def file_reference(key: str, file: Json) -> str | Entry:
    """Build one entry of a Compose service's `secrets` or `configs` list.

    `key` names the secret or config in the Compose file. `file` is Swarm's JSON for the mounted file: its name, owner
    and mode. If those are all defaults, the result is the short syntax, which is just `key`.
    """
    entry = present(
        source=key,
        target=_unless_default(file["Name"], key),
        uid=_unless_default(file.get("UID"), "0"),
        gid=_unless_default(file.get("GID"), "0"),
        mode=_unless_default(f"0{file.get('Mode', 0o444):o}", "0444"),
    )
    return entry if len(entry) > 1 else key


def attachments(networks: Entry) -> Entry | list[str]:
    """Return the shortest form of a service's `networks`."""
    if any(networks.values()):
        return networks
    return [] if list(networks) == ["default"] else list(networks)


def network(found: Json) -> Entry:
    """Return the definition of an overlay network. pyswarm chooses its own subnet and VXLAN id."""
    options = found.get("Options") or {}
    return present(
        driver_opts={key: value for key, value in options.items() if not key.endswith(".vxlanid_list")},
        attachable=found.get("Attachable"),
        internal=found.get("Internal"),
        enable_ipv6=found.get("EnableIPv6"),
        labels=own_labels(found),
    )


def own_labels(spec: Json) -> dict[str, str]:
    """Return the labels without those that `docker stack deploy` adds."""
    labels = spec.get("Labels") or {}
    return {key: value for key, value in labels.items() if key not in (STACK_LABEL, IMAGE_LABEL)}


def present(**values: Any) -> Entry:
    """Return the attributes that are not empty, zero or false."""
    return {key: value for key, value in values.items() if value}


def _unless_default(value: object, default: object) -> object:
    return None if value == default else value


def duration(nanoseconds: int | None) -> str | None:
    """Format a duration in the largest unit that keeps it exact."""
    units = {"h": 3600 * 10**9, "m": 60 * 10**9, "s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
    if not nanoseconds:
        return None if nanoseconds is None else "0s"
    return next(f"{nanoseconds // size}{unit}" for unit, size in units.items() if not nanoseconds % size)


def _size(count: int | None) -> str | None:
    units = {"G": 1 << 30, "M": 1 << 20, "K": 1 << 10, "": 1}
    return (
        next(f"{count // size}{unit}" for unit, size in units.items() if not count % size) if count else None
    )


class _Dumper(Dumper):
    """Writes like `compose config`, but quotes less, as a person would."""


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    """Quote text with control characters, and text that starts like a number: YAML versions disagree on what `1e3`,
    `0o17` and `22:22` are."""
    style = '"' if not text.isprintable() or re.match(r"[-+]?\.?\d(?!\d*([hmsKMG]|ms)\Z)", text) else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style)


_Dumper.add_representer(str, _represent_text)


def render(document: Entry, comments: Sequence[str]) -> str:
    """Return the text of a Compose file. Dollar signs are doubled, so that no value is taken for a variable."""
    sections = [
        yaml.dump({key: _escaped(value)}, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=4096)
        for key, value in document.items()
    ]
    return "".join(f"# {line}\n" for line in comments) + "\n" + "\n".join(sections)


def _escaped(value: Any) -> Any:
    if isinstance(value, str):
        return value.replace("$", "$$")
    if isinstance(value, Mapping):
        return {key: _escaped(each) for key, each in value.items()}
    return [_escaped(each) for each in value] if isinstance(value, list) else value

"""Writes a Compose file from a project's containers, for a project whose own files are gone or have changed. Does no
I/O."""

import re
from collections.abc import Mapping, Sequence

from deployer.migration import swarm_file
from deployer.migration.plan import is_anonymous, is_on_lan
from deployer.migration.swarm_file import Entry, present
from pyswarm.docker.dockerd import Json
from pyswarm.identity.stack_names import member_key, member_name

DEPENDS_ON_LABEL = "com.docker.compose.depends_on"
_CONFIG = {
    "working_dir": "WorkingDir",
    "user": "User",
    "domainname": "Domainname",
    "tty": "Tty",
    "stdin_open": "OpenStdin",
    "stop_signal": "StopSignal",
}
_HOST_CONFIG = {
    "init": "Init",
    "read_only": "ReadonlyRootfs",
    "privileged": "Privileged",
    "cap_add": "CapAdd",
    "cap_drop": "CapDrop",
    "security_opt": "SecurityOpt",
    "group_add": "GroupAdd",
    "sysctls": "Sysctls",
    "dns": "Dns",
    "dns_search": "DnsSearch",
    "dns_opt": "DnsOptions",
    "extra_hosts": "ExtraHosts",
    "device_cgroup_rules": "DeviceCgroupRules",
    "mem_limit": "Memory",
    "mem_reservation": "MemoryReservation",
    "memswap_limit": "MemorySwap",
    "cpu_shares": "CpuShares",
    "cpu_period": "CpuPeriod",
    "cpu_quota": "CpuQuota",
    "cpuset": "CpusetCpus",
    "pids_limit": "PidsLimit",
    "oom_score_adj": "OomScoreAdj",
    "uts": "UTSMode",
}
"""Maps Compose attributes to the fields of a container's `Config` or `HostConfig` whose values are copied unchanged."""
_CONVERTED = {
    *("Binds", "Mounts", "VolumesFrom", "Tmpfs", "PortBindings", "NetworkMode", "RestartPolicy", "LogConfig"),
    *("Ulimits", "Devices", "NanoCpus", "ShmSize", "PidMode", "IpcMode", "Runtime", *_HOST_CONFIG.values()),
}
_SET_BY_DOCKER = {"ConsoleSize", "CgroupnsMode", "MaskedPaths", "ReadonlyPaths"}
_DEFAULT_SHM = 64 << 20


def dependencies(container: Json) -> dict[str, str]:
    """Return the condition for each service that the container's service depends on."""
    entries = (each.split(":") for each in container["Config"]["Labels"].get(DEPENDS_ON_LABEL, "").split(","))
    return {parts[0]: parts[1] if parts[1:] else "service_started" for parts in entries if parts[0]}


def not_converted(container: Json, networks: Mapping[str, Json]) -> list[str]:
    """Return the names of the container's settings that the generated file lacks."""
    handled, endpoints = _CONVERTED | _SET_BY_DOCKER, container["NetworkSettings"]["Networks"]
    return [
        *(key for key, value in container["HostConfig"].items() if value and key not in handled),
        *(f"its links in {name}" for name, endpoint in endpoints.items() if endpoint.get("Links")),
        # Static addresses are lost: Docker's network still holds their subnet, so it cannot be reused.
        *(
            f"its static IP address in {name}"
            for name, endpoint in endpoints.items()
            if _static_addresses(endpoint) and name in networks and not is_on_lan(networks[name])
        ),
    ]


def _static_addresses(endpoint: Json) -> Entry:
    wanted = endpoint.get("IPAMConfig") or {}
    return present(ipv4_address=wanted.get("IPv4Address"), ipv6_address=wanted.get("IPv6Address"))


def network(found: Json) -> Entry:
    """Convert a Docker network to its entry in a Compose file.

    A macvlan or ipvlan network keeps its driver and subnets. Any other network becomes an overlay network.
    """
    if not is_on_lan(found):
        return present(internal=found.get("Internal"), enable_ipv6=found.get("EnableIPv6"))
    pools = [
        present(
            subnet=each.get("Subnet"),
            ip_range=each.get("IPRange"),
            gateway=each.get("Gateway"),
            aux_addresses=each.get("AuxiliaryAddresses"),
        )
        for each in found["IPAM"].get("Config") or ()
    ]
    return present(
        driver=found["Driver"],
        driver_opts=found.get("Options"),
        enable_ipv6=found.get("EnableIPv6"),
        ipam={"config": pools},
    )


def generate(
    name: str,
    services: Mapping[str, Sequence[Json]],
    details: Mapping[str, Json],
    networks: Mapping[str, Json],
    volumes: Mapping[str, Json],
) -> str:
    """Return the text of a Compose file that describes the existing Docker containers of the project `name`.

    `services` maps each service name to its containers. `details` maps image ids to Docker's details of those images.
    """
    owners = {container["Id"]: key for key, containers in services.items() for container in containers}
    entries = {
        key: _service(name, key, containers[0], details.get(containers[0]["Image"], {}), owners, networks)
        for key, containers in services.items()
    }
    document = present(
        name=name,
        services=entries,
        networks={
            _key(name, key): _object(name, key, found, **network(found)) for key, found in networks.items()
        },
        volumes={
            _key(name, key): _object(name, key, found, driver_opts=found.get("Options"))
            for key, found in volumes.items()
        },
    )
    comments = [
        f"Generated by `pyswarm migrate` from the containers of the Compose project {name}.",
        "To change the project after the migration: pyswarm compose up -d",
    ]
    return swarm_file.render(document, comments)


def _key(project: str, name: str) -> str:
    return re.sub(r"[^a-zA-Z0-9_.-]", "-", member_key(project, name))


def _object(project: str, name: str, found: Json, **settings: object) -> Entry:
    """Return the definition of a network or volume. It is external unless the project created it."""
    if (found.get("Labels") or {}).get("com.docker.compose.project") != project:
        return {"name": name, "external": True}
    return present(name=name if name != member_name(project, _key(project, name)) else None, **settings)


def _service(
    project: str,
    key: str,
    container: Json,
    image: Json,
    owners: Mapping[str, str],
    networks: Mapping[str, Json],
) -> Entry:
    """Reconstruct a service's entry in a Compose file from its Docker container, leaving out the settings that the
    container inherits from its image. `owners` maps container ids to service names.
    """
    config, host, base = container["Config"], container["HostConfig"], image.get("Config") or {}
    overrides = {field: value for field, value in config.items() if value != base.get(field)}
    variables = (
        each.partition("=") for each in config.get("Env") or () if each not in (base.get("Env") or ())
    )
    labels = config["Labels"].items() - (base.get("Labels") or {}).items()
    name, restart = container["Name"].lstrip("/"), host["RestartPolicy"]
    attempts = f":{restart['MaximumRetryCount']}" if restart.get("MaximumRetryCount") else ""
    return present(
        image=config["Image"],
        container_name=None if re.fullmatch(rf"{re.escape(project)}[-_].+[-_]\d+", name) else name,
        hostname=None
        if len(config["Hostname"]) == 12 and _is_id(config["Hostname"], owners)
        else config["Hostname"],
        entrypoint=overrides.get("Entrypoint"),
        command=config["Cmd"] if "Entrypoint" in overrides else overrides.get("Cmd"),
        **{attribute: overrides.get(field) for attribute, field in _CONFIG.items()},
        environment={variable: value for variable, equals, value in variables if equals},
        labels={
            label: value for label, value in sorted(labels) if not label.startswith("com.docker.compose.")
        },
        restart=None if restart["Name"] in ("", "no") else restart["Name"] + attempts,
        ports=[
            _port(target, binding)
            for target, bindings in (host.get("PortBindings") or {}).items()
            for binding in bindings or ()
        ],
        volumes=[
            _mount(project, mount, host)
            for mount in sorted(container["Mounts"], key=lambda each: each["Destination"])
        ],
        tmpfs=[
            f"{path}:{options}" if options else path for path, options in (host.get("Tmpfs") or {}).items()
        ],
        **_networks(project, key, container, owners, networks),
        depends_on={
            service: {"condition": condition}
            for service, condition in dependencies(container).items()
            if service in owners.values()
        },
        healthcheck=swarm_file.healthcheck(overrides.get("Healthcheck") or {}),
        stop_grace_period=f"{config['StopTimeout']}s" if "StopTimeout" in config else None,
        **{attribute: host.get(field) for attribute, field in _HOST_CONFIG.items()},
        cpus=host.get("NanoCpus", 0) / 1e9,
        shm_size=None if host.get("ShmSize") == _DEFAULT_SHM else host.get("ShmSize"),
        runtime=None if host.get("Runtime") == "runc" else host.get("Runtime"),
        pid=_namespace_mode(host.get("PidMode") or "", owners),
        ipc=None if host.get("IpcMode") == "private" else _namespace_mode(host.get("IpcMode") or "", owners),
        devices=[
            f"{device['PathOnHost']}:{device['PathInContainer']}:{device['CgroupPermissions']}"
            for device in host.get("Devices") or ()
        ],
        ulimits=swarm_file.ulimits(host.get("Ulimits")),
        logging=present(
            driver=None if host["LogConfig"]["Type"] == "json-file" else host["LogConfig"]["Type"],
            options=host["LogConfig"].get("Config"),
        ),
    ) | ({"entrypoint": []} if base.get("Entrypoint") and not config.get("Entrypoint") else {})


def _is_id(hostname: str, owners: Mapping[str, str]) -> bool:
    return any(id.startswith(hostname) for id in owners)


def _namespace_mode(mode: str, owners: Mapping[str, str]) -> str:
    """Convert a `container:ID` namespace mode to `service:NAME`, if the container belongs to the project."""
    owner = owners.get(mode.removeprefix("container:"))
    return f"service:{owner}" if owner else mode


def _port(target: str, binding: Json) -> str:
    address = f"[{binding['HostIp']}]" if ":" in binding["HostIp"] else binding["HostIp"]
    text = f"{address}:{binding['HostPort']}:{target.removesuffix('/tcp')}"
    return text.lstrip(":")


def _mount(project: str, mount: Json, host: Json) -> str | Entry:
    name, target = mount.get("Name") or "", mount["Destination"]
    declared = next((each for each in host.get("Mounts") or () if each["Target"] == target), {})
    source = "" if is_anonymous(name) else _key(project, name) if name else mount["Source"]
    spec = {**declared, "Type": mount["Type"], "Target": target, "ReadOnly": not mount["RW"]}
    if mount.get("Propagation") not in (None, "", "rprivate"):
        spec["BindOptions"] = {"Propagation": mount["Propagation"]}
    return swarm_file.mount(spec, source)


def _networks(
    project: str, key: str, container: Json, owners: Mapping[str, str], networks: Mapping[str, Json]
) -> Entry:
    mode = container["HostConfig"]["NetworkMode"]
    if mode in ("host", "none", "bridge") or mode.startswith("container:"):
        return {"network_mode": _namespace_mode(mode, owners)}
    automatic = (key, container["Name"].lstrip("/"), container["Id"][:12])
    attached = {
        _key(project, name): present(
            aliases=[each for each in found.get("Aliases") or () if each not in automatic],
            **(_static_addresses(found) if name in networks and is_on_lan(networks[name]) else {}),
        )
        for name, found in container["NetworkSettings"]["Networks"].items()
    }
    return present(networks=swarm_file.attachments(attached))

"""JSON for a container's spec, mounts, health check and privileges."""

import base64
import re
from dataclasses import replace
from functools import partial
from typing import Any

from engine_api.structs.fields import (
    Json,
    as_bool,
    as_choice,
    as_data,
    as_driver,
    as_each,
    as_int,
    as_list,
    as_object,
    as_text,
    as_texts,
    driver_json,
    go_struct,
    keep_pointers,
    nanos,
    read,
    read_extras,
    refuse,
    seconds,
    written,
)
from pyswarm.docker.gotemplate import Struct
from pyswarm.errors import Invalid
from pyswarm.specs import (
    ContainerSpec,
    FileReference,
    Healthcheck,
    Mount,
    Ulimit,
)

_CONTAINER = (
    ("image", "Image"),
    ("labels", "Labels"),
    ("hostname", "Hostname"),
    ("env", "Env"),
    ("dir", "Dir"),
    ("user", "User"),
    ("groups", "Groups"),
    ("init", "Init"),
    ("stop_signal", "StopSignal"),
    ("tty", "TTY"),
    ("open_stdin", "OpenStdin"),
    ("read_only", "ReadOnly"),
    ("hosts", "Hosts"),
    ("isolation", "Isolation"),
    ("sysctls", "Sysctls"),
    ("cap_add", "CapabilityAdd"),
    ("cap_drop", "CapabilityDrop"),
    ("oom_score_adj", "OomScoreAdj"),
)
CONTAINER_ORDER = (
    *("Image", "Labels", "Command", "Args", "Hostname", "Env", "Dir", "User", "Groups", "Privileges"),
    *("Init", "StopSignal", "TTY", "OpenStdin", "ReadOnly", "Mounts", "StopGracePeriod", "Healthcheck"),
    *("Hosts", "DNSConfig", "Secrets", "Configs", "Isolation", "Sysctls"),
)
_DNS = (("dns_nameservers", "Nameservers"), ("dns_search", "Search"), ("dns_options", "Options"))
_MOUNT = (
    ("type", "Type"),
    ("source", "Source"),
    ("target", "Target"),
    ("read_only", "ReadOnly"),
    ("consistency", "Consistency"),
)
_BIND = (
    ("bind_propagation", "Propagation"),
    ("bind_non_recursive", "NonRecursive"),
    ("bind_create_host_path", "CreateMountpoint"),
)
_READ_ONLY = {"top": "ReadOnlyNonRecursive", "whole": "ReadOnlyForceRecursive"}
_VOLUME = (("volume_no_copy", "NoCopy"), ("volume_labels", "Labels"), ("volume_subpath", "Subpath"))
_TMPFS = (("tmpfs_size", "SizeBytes"), ("tmpfs_mode", "Mode"))
_TIMES = (
    ("interval", "Interval"),
    ("timeout", "Timeout"),
    ("start_period", "StartPeriod"),
    ("start_interval", "StartInterval"),
)
_ULIMIT = (("name", "Name"), ("hard", "Hard"), ("soft", "Soft"))

# Fields that the Engine API's ContainerSpec lacks: (dataclass attribute, JSON name).
HOST_SETTINGS = (
    ("annotations", "Annotations"),
    ("cgroup_mode", "CgroupnsMode"),
    ("cgroup_parent", "CgroupParent"),
    ("console_size", "ConsoleSize"),
    ("device_cgroup_rules", "DeviceCgroupRules"),
    ("group_add", "GroupAdd"),
    ("ipc_mode", "IpcMode"),
    ("links", "Links"),
    ("oom_kill_disable", "OomKillDisable"),
    ("pids_mode", "PidMode"),
    ("privileged", "Privileged"),
    ("shm_size", "ShmSize"),
    ("storage_opt", "StorageOpt"),
    ("userns_mode", "UsernsMode"),
    ("uts_mode", "UTSMode"),
    ("volumes_from", "VolumesFrom"),
)
"""The container settings that Docker has in a container's HostConfig but not in a service's ContainerSpec, as
(attribute, JSON name) pairs. pyswarm adds them to the ContainerSpec JSON under their HostConfig names."""
_CONTAINER_EXTRA = (
    *HOST_SETTINGS,
    ("pull_policy", "PullPolicy"),
    ("domainname", "Domainname"),
    ("devices", "Devices"),
    ("device_requests", "DeviceRequests"),
    ("pre_start", "PreStart"),
    ("post_start", "PostStart"),
    ("pre_stop", "PreStop"),
    ("mac_address", "MacAddress"),
    ("network_mode", "NetworkMode"),
    ("attach_first", "AttachFirst"),
    ("stdin_once", "StdinOnce"),
    ("volume_sources", "VolumeSources"),
    ("shared_with", "SharedWith"),
    ("cloud_metadata", "CloudMetadata"),
)


def mount_json(mount: Mount) -> Struct:
    options: dict[str, Struct] = {}
    if mount.type == "bind":
        read_only = {name: mount.bind_read_only == mode for mode, name in _READ_ONLY.items()}
        options["BindOptions"] = go_struct("*mount.BindOptions", {}, {**written(mount, _BIND), **read_only})
    if mount.type == "volume":
        driver = {"DriverConfig": driver_json(mount.volume_driver, "*mount.Driver")}
        options["VolumeOptions"] = go_struct(
            "*mount.VolumeOptions", {}, {**written(mount, _VOLUME), **driver}
        )
    if mount.type == "image":
        options["ImageOptions"] = go_struct("*mount.ImageOptions", {}, {"Subpath": mount.volume_subpath})
    if mount.type == "tmpfs":
        flags = {"Options": [option.split("=", 1) for option in mount.tmpfs_options]}
        options["TmpfsOptions"] = go_struct("*mount.TmpfsOptions", {}, {**written(mount, _TMPFS), **flags})
    kinds = ("BindOptions", "VolumeOptions", "ImageOptions", "TmpfsOptions")
    return go_struct(
        "mount.Mount", {}, {**written(mount, _MOUNT), **{kind: options.get(kind) or None for kind in kinds}}
    )


def read_mount(value: object, where: str) -> Mount:
    body = as_object(value, where)

    def options(kind: str) -> tuple[Json, str]:
        field_path = f"{where}.{kind}Options"
        return as_object(body.get(f"{kind}Options"), field_path), field_path

    mount = Mount(**read(Mount, body, _MOUNT, where))
    (bind, in_bind), (volume, in_volume), (tmpfs, in_tmpfs) = map(options, ("Bind", "Volume", "Tmpfs"))
    binding = read(Mount, bind, _BIND, in_bind)
    flags = (mode for mode, name in _READ_ONLY.items() if as_bool(bind.get(name), f"{in_bind}.{name}"))
    mount = replace(
        mount,
        **binding | ({} if mount.type == "bind" else {"bind_create_host_path": True}),
        bind_read_only=next(flags, ""),
        **read(Mount, volume, _VOLUME, in_volume),
        volume_driver=as_driver(volume.get("DriverConfig"), f"{in_volume}.DriverConfig"),
        **read(Mount, tmpfs, _TMPFS, in_tmpfs),
        tmpfs_options=_tmpfs_options(tmpfs.get("Options"), f"{in_tmpfs}.Options"),
    )
    if mount.type != "image":
        return mount
    image, in_image = options("Image")
    return replace(mount, volume_subpath=as_text(image.get("Subpath"), f"{in_image}.Subpath"))


def _tmpfs_options(value: object, where: str) -> tuple[str, ...]:
    """Parse tmpfs options, each of which is a list holding a flag, or a name and its value."""
    return tuple("=".join(as_texts(each, where)) for each in as_list(value, where))


def healthcheck_json(check: Healthcheck | None) -> Struct | None:
    if check is None:
        return None
    times: dict[str, Any] = {name: nanos(getattr(check, attribute) or 0) for attribute, name in _TIMES}
    return go_struct(
        "*container.HealthConfig", {}, {"Test": list(check.test), **times, "Retries": check.retries or 0}
    )


def read_healthcheck(value: object, where: str) -> Healthcheck | None:
    if value is None:
        return None
    body = as_object(value, where)
    times: dict[str, Any] = {key: seconds(body.get(name), f"{where}.{name}") or None for key, name in _TIMES}
    return Healthcheck(
        test=as_texts(body.get("Test"), f"{where}.Test"),
        retries=as_int(body.get("Retries"), f"{where}.Retries") or None,
        **times,
    )


def _reference(ref: FileReference, kind: str) -> Struct:
    file = go_struct(
        f"*swarm.{kind}ReferenceFileTarget",
        {"Name": ref.target or ref.source_name, "UID": ref.uid, "GID": ref.gid, "Mode": ref.mode},
    )
    return go_struct(
        f"*swarm.{kind}Reference",
        {"File": file, f"{kind}ID": ref.source_id, f"{kind}Name": ref.source_name},
    )


def _read_reference(kind: str, value: object, where: str) -> FileReference:
    body = as_object(value, where)
    if body.get("Runtime") is not None:
        raise Invalid(f"{where}.Runtime is not supported: this setting is for Windows")
    file = as_object(body.get("File"), f"{where}.File")
    name = as_text(body.get(f"{kind}Name"), f"{where}.{kind}Name")
    return FileReference(
        source_id=as_text(body.get(f"{kind}ID"), f"{where}.{kind}ID"),
        source_name=name,
        target=as_text(file.get("Name"), f"{where}.File.Name") or name,
        uid=as_text(file.get("UID"), f"{where}.File.UID") or "0",
        gid=as_text(file.get("GID"), f"{where}.File.GID") or "0",
        mode=as_int(file.get("Mode", 0o444), f"{where}.File.Mode"),
    )


_SELINUX = {"disable": "Disable", "user": "User", "role": "Role", "type": "Type", "level": "Level"}


def _privileges(spec: ContainerSpec) -> tuple[Struct | None, list[str]]:
    """Convert `security_opt` to the Engine API's Privileges. Also returns the entries that Privileges cannot
    express."""
    selinux: dict[str, Any] = {}
    seccomp = apparmor = None
    rest: list[str] = []
    for option in spec.security_opt:
        key, value = (*re.split("[=:]", option, maxsplit=1), "")[:2]  # Docker accepts both separators
        label, _, setting = value.partition(":")
        if key == "label" and label in _SELINUX:
            selinux[_SELINUX[label]] = setting or True
        elif key == "seccomp" and value == "unconfined":
            seccomp = go_struct("*swarm.SeccompOpts", {"Mode": "unconfined"}, {"Profile": ""})
        elif key == "seccomp" and value.startswith("{"):
            profile = base64.b64encode(value.encode()).decode()
            seccomp = go_struct("*swarm.SeccompOpts", {"Mode": "custom", "Profile": profile})
        elif key == "apparmor" and value == "unconfined":
            apparmor = go_struct("*swarm.AppArmorOpts", {"Mode": "disabled"})
        else:
            rest.append(option)
    if not (selinux or seccomp or apparmor or spec.no_new_privileges):
        return None, rest
    context = None
    if selinux:
        blank = {"Disable": False, "User": "", "Role": "", "Type": "", "Level": ""}
        context = go_struct("*swarm.SELinuxContext", {**blank, **selinux})
    return go_struct(
        "*swarm.Privileges",
        {
            "CredentialSpec": None,
            "SELinuxContext": context,
            **({"Seccomp": seccomp} if seccomp else {}),
            **({"AppArmor": apparmor} if apparmor else {}),
            "NoNewPrivileges": spec.no_new_privileges,
        },
    ), rest


def _read_privileges(value: object, where: str) -> tuple[bool, tuple[str, ...]]:
    """Parse Privileges into (no_new_privileges, security_opt)."""
    body = as_object(value, where)
    refuse(body, where, {"CredentialSpec": "this setting is for Windows"})
    selinux = as_object(body.get("SELinuxContext"), f"{where}.SELinuxContext")
    options = ["label=disable"] if selinux.get("Disable") else []
    options += [
        f"label={key}:{selinux[name]}"
        for key, name in _SELINUX.items()
        if key != "disable" and selinux.get(name)
    ]
    seccomp = as_object(body.get("Seccomp"), f"{where}.Seccomp")
    mode = as_choice(
        seccomp.get("Mode"), f"{where}.Seccomp.Mode", ("default", "unconfined", "custom"), "default"
    )
    if mode == "unconfined":
        options.append("seccomp=unconfined")
    elif mode == "custom":
        options.append("seccomp=" + as_data(seccomp.get("Profile"), f"{where}.Seccomp.Profile").decode())
    apparmor = as_object(body.get("AppArmor"), f"{where}.AppArmor")
    if as_text(apparmor.get("Mode"), f"{where}.AppArmor.Mode") == "disabled":
        options.append("apparmor=unconfined")
    return as_bool(body.get("NoNewPrivileges"), f"{where}.NoNewPrivileges"), tuple(options)


def container_spec(spec: ContainerSpec) -> Struct:
    """Convert a container spec to the Engine API's ContainerSpec."""
    privileges, security = _privileges(spec)
    dns = written(spec, _DNS)
    grace = None if spec.stop_grace_period is None else nanos(spec.stop_grace_period)
    shown: dict[str, Any] = {
        **written(spec, _CONTAINER),
        "Command": list(spec.command or ()),
        "Args": list(spec.args or ()),
        "Privileges": privileges,
        "Mounts": [mount_json(mount) for mount in spec.mounts],
        "StopGracePeriod": grace,
        "Healthcheck": healthcheck_json(spec.healthcheck),
        "DNSConfig": go_struct("*swarm.DNSConfig", {}, dns) if any(dns.values()) else None,
        "Secrets": [_reference(ref, "Secret") for ref in spec.secrets],
        "Configs": [_reference(ref, "Config") for ref in spec.configs],
        "Ulimits": [go_struct("*container.Ulimit", written(each, _ULIMIT)) for each in spec.ulimits],
        "SecurityOpt": security,
        **written(spec, _CONTAINER_EXTRA),
    }
    struct = go_struct("*swarm.ContainerSpec", {}, {name: shown[name] for name in CONTAINER_ORDER} | shown)
    return keep_pointers(struct, {"Init": spec.init, "StopGracePeriod": grace})


def read_container(value: object, base: ContainerSpec, where: str) -> ContainerSpec:
    body = as_object(value, where)
    dns = as_object(body.get("DNSConfig"), f"{where}.DNSConfig")
    no_new, security = _read_privileges(body.get("Privileges"), f"{where}.Privileges")
    grace = body.get("StopGracePeriod")
    extra = read_extras(ContainerSpec, body, _CONTAINER_EXTRA, where)
    unknown = body.get("SecurityOpt")
    if unknown is None:
        kept = _privileges(base)[1]
    else:
        kept = list(as_texts(unknown, f"{where}.SecurityOpt"))

    def texts(name: str) -> tuple[str, ...]:
        return as_texts(body.get(name), f"{where}.{name}")

    return replace(
        base,
        **read(ContainerSpec, body, _CONTAINER, where),
        command=texts("Command") or (base.command if base.command == () else None),
        args=texts("Args") or (base.args if base.args == () else None),
        no_new_privileges=no_new,
        security_opt=security + tuple(kept),
        mounts=tuple(
            _with_project_files(mount, base)
            for mount in as_each(body.get("Mounts"), f"{where}.Mounts", read_mount)
        ),
        stop_grace_period=None if grace is None else seconds(grace, f"{where}.StopGracePeriod"),
        healthcheck=read_healthcheck(body.get("Healthcheck"), f"{where}.Healthcheck"),
        **read(ContainerSpec, dns, _DNS, f"{where}.DNSConfig"),
        secrets=as_each(body.get("Secrets"), f"{where}.Secrets", partial(_read_reference, "Secret")),
        configs=as_each(body.get("Configs"), f"{where}.Configs", partial(_read_reference, "Config")),
        ulimits=as_each(body.get("Ulimits"), f"{where}.Ulimits", read_ulimit),
        **extra,
    )


def _with_project_files(mount: Mount, base: ContainerSpec) -> Mount:
    """Restore the fields of a relative bind, which Docker's format lacks, if an update keeps the mount."""
    for old in base.mounts:
        same = (old.type, old.source, old.target) == (mount.type, mount.source, mount.target)
        if same and (old.project_path or old.bundle):
            return replace(
                mount,
                project_path=old.project_path,
                bundle=old.bundle,
                on_conflict=old.on_conflict,
                owners=old.owners,
                directory_mode=old.directory_mode,
                volume_subpath=mount.volume_subpath or old.volume_subpath,  # older clients drop it
            )
    return mount


def read_ulimit(value: object, where: str) -> Ulimit:
    return Ulimit(**read(Ulimit, as_object(value, where), _ULIMIT, where))

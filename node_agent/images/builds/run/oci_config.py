"""Writes the OCI configuration of a step, which is confined like a task's container. Blocking."""

import resource
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from node_agent.images.builds.build_node import BuildNode
from node_agent.images.builds.layers.overlay import in_user_namespace
from node_agent.images.builds.plan.steps import Run, SecretMount
from node_agent.images.builds.run.network_files import HOSTNAME
from node_agent.images.builds.run.options import RunOptions
from node_agent.interfaces import BindMount, ImageConfig, Launch
from node_agent.runtime import cgroups, crun, host, seccomp, users
from node_agent.runtime.oci_spec.config import build
from node_agent.runtime.oci_spec.context import Host, Json
from pyswarm.errors import Invalid
from pyswarm.host import oom_score
from pyswarm.images.build_network import BuildNetwork
from pyswarm.objects import Task
from pyswarm.specs import ContainerSpec, TaskSpec, Ulimit

_HIGHEST_ULIMIT = 1_048_576


class StepConfigs:
    """Reads the machine's features at the first step, because most nodes never build."""

    def __init__(self, node: BuildNode) -> None:
        self._node = node

    @cached_property
    def _host(self) -> Host:
        # Without default sysctls, a step does not change the network namespace of a task that it joins.
        return replace(host.read(), apparmor_profile=self._node.apparmor_profile, sysctls=frozenset[str]())

    @cached_property
    def _layout(self) -> cgroups.CgroupLayout:
        return cgroups.detect()

    @cached_property
    def _profiles(self) -> seccomp.Profiles:
        return seccomp.Profiles(host.seccomp_machine())

    def write(
        self,
        directory: Path,
        step: Run,
        options: RunOptions,
        root: Path,
        mounts: Sequence[BindMount],
        netns: Path | None = None,
    ) -> str:
        """Write config.json into a bundle's directory, whose name is the container's id. Raises Invalid.

        Without `netns`, a step outside the node's network has only a loopback. Returns the path of its cgroup."""
        user = users.in_root(str(root), step.user)
        spec = TaskSpec(container=_container_spec(step, options), resources=options.resources)
        launch = Launch(
            task=Task(id=directory.name, spec=spec),
            image=ImageConfig(id="", digest=""),
            rootfs=root,
            mounts=mounts,
            netns=netns,
            hostname=HOSTNAME,
            cgroup_parent=self._node.cgroup_parent,
            user=(user.uid, user.gid, user.groups),
        )
        if options.runtime == "crun":
            launch = crun.adapt_mounts(launch)
        bundle = build(launch, cgroup=self._layout, host=self._host, systemd=self._node.uses_systemd)
        if netns is None and options.network_of(step) is not BuildNetwork.HOST:
            bundle.config["linux"]["namespaces"].append({"type": "network"})
        if in_user_namespace():
            _adapt_to_sandbox(bundle.config)
        profile = "" if bundle.seccomp is None else self._profiles.text(bundle.seccomp, bundle.capabilities)
        (directory / "config.json").write_text(bundle.text(profile), "utf-8", "surrogateescape")
        return bundle.cgroup


def _container_spec(step: Run, options: RunOptions) -> ContainerSpec:
    variables = {**options.node_proxy_env, **step.env, **step.proxy_env, **_secret_variables(step, options)}
    ulimits = {limit.name: limit for limit in (*_default_ulimits(), *options.container.ulimits)}
    return replace(
        options.container,
        command=step.argv,
        # A bare name removes the variable, which BuildKit does not set.
        env=("HOSTNAME", *(f"{name}={value}" for name, value in variables.items())),
        dir=step.cwd,
        ulimits=tuple(ulimits.values()),
        oom_score_adj=oom_score.BUILD,
    )


def _default_ulimits() -> Sequence[Ulimit]:
    """Return generous limits of open files and processes, within this process's own, which a sandbox cannot raise."""
    ulimits: list[Ulimit] = []
    for name, kind in (("nofile", resource.RLIMIT_NOFILE), ("nproc", resource.RLIMIT_NPROC)):
        _, own = resource.getrlimit(kind)
        limit = _HIGHEST_ULIMIT if own == resource.RLIM_INFINITY else min(own, _HIGHEST_ULIMIT)
        ulimits.append(Ulimit(name=name, soft=limit, hard=limit))
    return ulimits


def _secret_variables(step: Run, options: RunOptions) -> Mapping[str, str]:
    """Return the variables that hold secrets. As in BuildKit, that of a missing secret is empty."""
    variables: dict[str, str] = {}
    for mount in step.mounts:
        if isinstance(mount, SecretMount) and mount.env is not None:
            content = options.secret_for(mount) or b""
            if b"\0" in content:  # runc's own error would show the secret
                raise Invalid(
                    f"secret {mount.id} has a null byte, so it cannot be a variable: mount it as a file"
                )
            variables[mount.env] = content.decode(errors="surrogateescape")
    return variables


def _adapt_to_sandbox(config: Json) -> None:
    """Leave out cgroups and sysfs, for which a sandbox lacks the privileges. Its own cgroup limits the whole build."""
    del config["linux"]["cgroupsPath"], config["linux"]["resources"]
    sandbox_sys = {
        "destination": "/sys",
        "type": "bind",
        "source": "/sys",
        "options": ["rbind", "ro", "nosuid", "nodev", "noexec"],
    }
    others = [mount for mount in config["mounts"] if mount["type"] not in ("sysfs", "cgroup")]
    config["mounts"] = [sandbox_sys, *others]

"""Converts a project to the specs that `stack deploy` sends to the managers.

Names get the stack's prefix as in `docker stack deploy`, and the defaults are the same. `compose.support` lists the
attributes that a cluster treats differently from a single machine."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, cast

from compose import convert_domains, convert_fields, file_binds, model, spec_validation
from compose.builds import Build, Builds, image_name
from compose.errors import ComposeErrors, Position, Problem, Report
from compose.interpolated_values import hide_in_errors, hide_in_problems
from compose.maintenance_page import read_page
from compose.previews import read_settings
from compose.project import Project, declared_keys
from compose.short_syntax import MAX_PORTS
from compose.support import without_effect
from compose.tree import child_path
from compose.value_advice import advise_on_values
from compose.volumes_from import can_share
from pyswarm import sops
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import member_name, stack_labels
from pyswarm.objects import PreviewSettings
from pyswarm.objects.anonymous_volumes import DISCARD_LABEL, clean_path
from pyswarm.rules.containers import capabilities, docker_socket
from pyswarm.rules.containers.log_drivers import problem
from pyswarm.rules.containers.mount_options import tmpfs
from pyswarm.rules.networks import lan_networks
from pyswarm.rules.tasks.node_paths import SHARED_LABEL
from pyswarm.rules.validate import IMAGE, JOINING, MAX_CONFIG, MAX_SECRET
from pyswarm.rules.volumes.directories import NO_BACKUP_LABEL
from pyswarm.specs import (
    BIND_READ_ONLY,
    DUMP_VOLUME_PATH,
    IMAGE_LABEL,
    OWN_NETWORKS,
    PROJECT_LABEL,
    ConfigSpec,
    ContainerSpec,
    Dependency,
    DeviceMapping,
    Driver,
    EndpointSpec,
    FileReference,
    IpamPool,
    Mount,
    NetworkAttachmentSpec,
    NetworkSpec,
    PortConfig,
    RestartPolicy,
    SecretSpec,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
    VolumeSpec,
    overlapping_updates,
    with_container,
)
from pyswarm.status.note_codes import NoteCode

_CONDITIONS = {"no": "none", "always": "any", "unless-stopped": "any"}
"""Values of `restart` that Docker Compose also accepts as a restart policy's condition."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StackSpecs:
    """The desired state of a stack. Objects have their full names, and each kind is sorted by name."""

    stack: str
    services: tuple[ServiceSpec, ...] = ()
    networks: tuple[NetworkSpec, ...] = ()
    volumes: tuple[VolumeSpec, ...] = ()
    secrets: tuple[SecretSpec, ...] = ()
    configs: tuple[ConfigSpec, ...] = ()
    external_networks: tuple[str, ...] = ()
    """Names of networks that must already exist in the cluster."""
    external_volumes: tuple[str, ...] = ()
    external_secrets: tuple[str, ...] = ()
    external_configs: tuple[str, ...] = ()
    builds: tuple[Build, ...] = ()
    build_only_secrets: tuple[str, ...] = ()
    """Names of the secrets that only builds use. They are not in `secrets`, because the cluster does not store them."""
    previews: PreviewSettings | None = None
    warnings: tuple[Problem, ...] = field(default=(), compare=False)
    """They are no part of the state, and those of two loads are never equal."""
    advice: tuple[Problem, ...] = field(default=(), compare=False)
    """Warnings that `--strict` does not turn into errors."""


def convert_stack(
    project: Project, stack: str, *, one_machine: bool = False, compose_style: bool = False
) -> StackSpecs:
    """Convert `project` to the specs of the stack named `stack`.

    `one_machine` selects the behavior of `compose up`: as in Docker Compose, a bind mount's host directory may be
    created if it is missing. Without `one_machine` the directory is never created, because it would appear on whichever
    node runs the task. `compose_style` leaves out the warnings that apply only to a Swarm-style stack.

    Raises ComposeErrors if something cannot be deployed, such as a secret whose file is missing or a port range that
    cannot be published.
    """
    try:
        specs = _Converter(project, stack, one_machine, compose_style).convert()
    except ComposeErrors as errors:
        raise hide_in_errors(errors, project.interpolated, project.ungenerated) from None
    return replace(
        specs,
        warnings=hide_in_problems(specs.warnings, project.interpolated),
        advice=hide_in_problems(specs.advice, project.interpolated),
    )


def scoped_name(project: str, stack: str, key: str, name: str) -> str:
    """Return a resource's full name: the name set in the file, else its key prefixed with the stack's name."""
    return name if name and name != member_name(project, key) else member_name(stack, key)


class _Converter:
    def __init__(self, project: Project, stack: str, one_machine: bool, compose_style: bool) -> None:
        self._project = project
        self._one_machine = one_machine
        self._compose_style = compose_style
        self._stack = stack
        self._report = Report()
        self._labels = stack_labels(stack)
        self._services = {
            name: service for name, service in project.services.items() if service.provider is None
        }
        self._selected = sorted(self._services.keys() - project.unselected)
        self._published: dict[tuple[int, str, str], tuple[str, Position]] = {}
        self._awaited = self._awaited_services()
        self._link_aliases = self._aliases_from_links()
        self._maintenance_page = read_page(project, self._report)

    def convert(self) -> StackSpecs:
        for path, parent, _, support in without_effect(self._project.tree):
            key = path.rsplit(".", 1)[-1].split("[")[0]
            where = (path, parent.key_position(key))
            if support.kind == "refused":
                self._report.error(f'"{key}" is not supported: {support.text}', *where)
            elif not (self._one_machine and key == "provider"):  # `compose up` runs providers
                self._report.warn(
                    f'"{key}" has no effect: {support.text}', *where, note_code=NoteCode.SETTING_IGNORED
                )
        services = {name: self._service(name, service) for name, service in sorted(self._services.items())}
        invalid = self._report.mistaken(2)
        selected = {name: services[name] for name in self._selected}
        for name, spec in selected.items():
            if child_path("services", name) not in invalid:
                spec_validation.check_service(
                    name, self._with_project_label(spec), self._project, self._report
                )
        networks, external_networks = self._networks()
        volumes, external_volumes = self._volumes(list(services.values()))
        if (previews := read_settings(self._project.tree, self._report)) and previews.basic_auth:
            previews = replace(previews, basic_auth=self._secret_name(previews.basic_auth))
        spec_validation.check_unset_guards(self._project, self._selected, self._report)
        needed = self._setting_secrets(volumes, previews)
        build_only = self._build_only_secrets(needed)
        stored = {key: entry for key, entry in self._project.secrets.items() if key not in build_only}
        secrets = self._file_objects("secret", stored, needed)
        configs = self._file_objects("config", self._project.configs)
        builder = Builds(self._project, self._stack, self._report)
        builds = [build for name in self._selected if (build := builder.of(name)) is not None]
        self._report.check()
        return StackSpecs(
            stack=self._stack,
            services=tuple(selected.values()),
            networks=networks,
            volumes=volumes,
            secrets=tuple(self._secret(name, entry, data) for name, entry, data in secrets),
            configs=tuple(self._config(name, entry, data) for name, entry, data in configs),
            external_networks=external_networks,
            external_volumes=external_volumes,
            external_secrets=self._external("secret", self._project.secrets),
            external_configs=self._external("config", self._project.configs),
            builds=tuple(builds),
            build_only_secrets=tuple(sorted(map(self._secret_name, build_only))),
            previews=previews,
            warnings=(*self._project.warnings, *self._report.warnings),
            advice=tuple(advise_on_values(self._project, selected, previews)),
        )

    # ------------------------------------------------------------------------------------ names

    def _scoped(self, key: str, name: str) -> str:
        return scoped_name(self._project.name, self._stack, key, name)

    def _at(self, service: str, *steps: str | int) -> tuple[str, Position]:
        return self._project.place("services", service, *steps)

    def _full_name(self, service: str) -> str:
        return member_name(self._stack, service)

    def _awaited_services(self) -> frozenset[str]:
        """Return the services whose completion other services wait for."""
        return frozenset(
            target
            for service in self._services.values()
            for target, dependency in service.depends_on.items()
            if dependency.condition == "service_completed_successfully"
        )

    def _aliases_from_links(self) -> dict[str, list[str]]:
        """Collect the network aliases that `links` define: `links: [db:database]` gives the service db the
        alias database.
        """
        aliases: dict[str, list[str]] = {}
        for _, service in sorted(self._services.items()):
            for link in service.links:
                target, colon, alias = link.partition(":")
                if colon and alias and alias != target:
                    aliases.setdefault(target, []).append(alias)
        return aliases

    # ---------------------------------------------------------------------------------- services

    def _with_project_label(self, spec: ServiceSpec) -> ServiceSpec:
        """Add the project label to the containers of a `compose up` service, so that the managers can tell it
        from a service of `stack deploy`.
        """
        if not self._one_machine:
            return spec
        return with_container(spec, labels={**spec.task.container.labels, PROJECT_LABEL: self._stack})

    def _service(self, name: str, service: model.Service) -> ServiceSpec:
        deploy = service.deploy or model.Deploy()
        image = service.image or image_name(self._stack, name)
        if not IMAGE.fullmatch(image):
            self._report.error(
                f'"{image}" is not a valid image name: use [registry/]name[:tag][@digest] in lowercase',
                *self._at(name, "image"),
            )
        extra = service.pyswarm or model.Pyswarm()
        mode = self._mode(name, service, deploy, extra)
        placement = convert_fields.placement(service, deploy, extra)
        shared = {SHARED_LABEL: "true"} if extra.shared_binds else {}
        spec = ServiceSpec(
            name=self._full_name(name),
            labels={
                **deploy.labels,
                **self._labels,
                **shared,
                **self._backup_labels(service),
                IMAGE_LABEL: image,
            },
            task=TaskSpec(
                container=self._container(name, service, image),
                resources=convert_fields.resources(service, deploy),
                restart=self._restart(name, service, deploy, mode, extra),
                placement=placement,
                networks=self._attachments(name, service),
                log_driver=self._log_driver(name, service),
                runtime=service.runtime,
            ),
            mode=mode,
            update=convert_fields.update(deploy.update_config, extra),
            rollback=convert_fields.update(deploy.rollback_config, None),
            endpoint=EndpointSpec(
                # Validated against the schema's enum.
                mode=cast(Literal["vip", "dnsrr"], deploy.endpoint_mode or "vip"),
                ports=self._ports(name, service, deploy),
            ),
            depends_on=tuple(
                Dependency(
                    service=self._full_name(target),
                    condition=cast(
                        Literal["service_started", "service_healthy", "service_completed_successfully"],
                        dependency.condition,
                    ),
                    restart=dependency.restart,
                    required=dependency.required,
                )
                for target, dependency in sorted(service.depends_on.items())
                if target in self._services
            ),
            cron=convert_fields.cron(extra.schedule),
            canary=convert_fields.canary(extra.canary),
            autoscale=convert_fields.autoscale(extra.autoscale),
            volumes_per_slot=extra.volumes_per_slot,
            volumes_move_after=extra.volumes_move_after,
            rebalance=extra.rebalance,
            domains=tuple(convert_domains.route(each, service, self._secret_name) for each in extra.domains),
            maintenance_page=self._maintenance_page if extra.domains else "",
            dump=bool(extra.dump),
            dump_app_only=extra.dump == "app-only",
            ended=("dump",) if extra.dump is False else (),
            pre_deploy=tuple(extra.pre_deploy or ()),
            scrub=tuple(extra.scrub or ()),
            auto_update=extra.auto_update.every if extra.auto_update is not None else None,
        )
        update, rollback = (not (c and c.order) for c in (deploy.update_config, deploy.rollback_config))
        return overlapping_updates(spec, update=update, rollback=rollback)

    def _secret_name(self, key: str) -> str:
        known = self._project.secrets.get(key)
        return self._scoped(key, known.name if known is not None else "")

    def _mode(
        self, name: str, service: model.Service, deploy: model.Deploy, extra: model.Pyswarm
    ) -> ServiceMode:
        count = convert_fields.count(service)
        kind = deploy.mode or "replicated"
        if extra.schedule is not None and not kind.endswith("-job"):
            kind = f"{kind}-job"
        if kind == "replicated-job":
            return ServiceMode(
                kind="replicated-job", max_concurrent=extra.max_concurrent or count, total_completions=count
            )
        if extra.max_concurrent:
            self._report.warn(
                '"max_concurrent" has no effect: the service is not a replicated job',
                *self._at(name, "x-pyswarm", "max_concurrent"),
                note_code=NoteCode.SETTING_IGNORED,
            )
        if kind == "replicated":
            return ServiceMode(kind="replicated", replicas=count)
        return ServiceMode(kind="global" if kind == "global" else "global-job")

    def _restart(
        self, name: str, service: model.Service, deploy: model.Deploy, mode: ServiceMode, extra: model.Pyswarm
    ) -> RestartPolicy:
        """Return the restart policy: `deploy.restart_policy`, else `restart`, else Swarm's default.

        Some services must not run again after they succeed, so their default is `on-failure`. These are jobs, and
        services whose completion another service waits for."""
        job = mode.kind.endswith("-job")
        runs_once = job or name in self._awaited
        declared = deploy.restart_policy
        if declared is not None:
            condition = _CONDITIONS.get(declared.condition, declared.condition) or (
                "on-failure" if runs_once else "any"
            )
            if job and condition == "any":
                self._report.warn(
                    'a job is not restarted after success: "any" is treated as on-failure',
                    *self._at(name, "deploy", "restart_policy", "condition"),
                    note_code=NoteCode.SETTING_IGNORED,
                )
                condition = "on-failure"
            policy = RestartPolicy(
                condition=cast(Literal["none", "on-failure", "any"], condition),
                delay=declared.delay,
                max_attempts=declared.max_attempts or 0,
                window=declared.window or None,
            )
        else:
            policy = convert_fields.compose_restart(service.restart, runs_once, job)
        if extra.restart_max_delay is not None:
            policy = replace(policy, max_delay=extra.restart_max_delay)
        return policy

    def _log_driver(self, name: str, service: model.Service) -> Driver | None:
        driver = convert_fields.log_driver(service.logging)
        if driver is not None and (text := problem(driver)):
            self._report.error(text, *self._at(name, "logging"))
        return driver

    def _container(self, name: str, service: model.Service, image: str) -> ContainerSpec:
        no_new_privileges, security_opt = convert_fields.security(service.security_opt)
        discards = service.pyswarm is not None and service.pyswarm.keep_anonymous_volumes is False
        return ContainerSpec(
            image=image,
            pull_policy=service.pull_policy,
            labels={**service.labels, **self._labels, **({DISCARD_LABEL: "true"} if discards else {})},
            command=None if service.entrypoint is None else tuple(service.entrypoint),
            args=None if service.command is None else tuple(service.command),
            hostname=service.hostname,
            domainname=service.domainname,
            env=convert_fields.environment(service.environment),
            dir=service.working_dir,
            user=service.user,
            groups=tuple(service.group_add),
            init=service.init,
            tty=service.tty,
            open_stdin=service.stdin_open,
            read_only=service.read_only,
            stop_signal=service.stop_signal,
            stop_grace_period=service.stop_grace_period,
            healthcheck=convert_fields.healthcheck(service.healthcheck),
            mounts=self._mounts(name, service),
            secrets=self._references("secret", name, self._project.secrets),
            configs=self._references("config", name, self._project.configs),
            hosts=tuple(convert_fields.host(entry) for entry in service.extra_hosts),
            dns_nameservers=tuple(service.dns),
            dns_search=tuple(service.dns_search),
            dns_options=tuple(service.dns_opt),
            cap_add=tuple(capabilities.spelled(name) for name in service.cap_add),
            cap_drop=tuple(capabilities.spelled(name) for name in service.cap_drop),
            privileged=service.privileged,
            no_new_privileges=no_new_privileges,
            security_opt=security_opt,
            devices=tuple(
                DeviceMapping(
                    path_on_host=device.source,
                    path_in_container=device.target,
                    permissions=device.permissions,
                )
                for device in service.devices
            ),
            device_cgroup_rules=tuple(service.device_cgroup_rules),
            device_requests=convert_fields.device_requests(service),
            ulimits=tuple(
                convert_fields.ulimit(name, value) for name, value in sorted(service.ulimits.items())
            ),
            sysctls=service.sysctls,
            shm_size=service.shm_size,
            pids_mode=self._namespace(name, "pid", service.pid or ""),
            ipc_mode=self._namespace(name, "ipc", service.ipc),
            uts_mode=self._namespace(name, "uts", service.uts),
            cgroup_mode=service.cgroup,
            cgroup_parent=service.cgroup_parent,
            userns_mode=service.userns_mode,
            oom_kill_disable=service.oom_kill_disable,
            oom_score_adj=service.oom_score_adj,
            storage_opt={key: str(value) for key, value in service.storage_opt.items()},
            annotations=service.annotations,
            pre_start=tuple(convert_fields.pre_start_hook(hook) for hook in service.pre_start),
            post_start=tuple(convert_fields.hook(hook) for hook in service.post_start),
            pre_stop=tuple(convert_fields.hook(hook) for hook in service.pre_stop),
            mac_address=service.mac_address,
            network_mode=self._network_mode(name, service),
            cloud_metadata=self._cloud_metadata(name, service),
        )

    def _cloud_metadata(self, name: str, service: model.Service) -> bool:
        wanted = service.pyswarm is not None and service.pyswarm.cloud_metadata
        if wanted and service.network_mode.startswith(JOINING):
            self._report.error(
                f'the service shares the network of "{service.network_mode}": set cloud_metadata on that service',
                *self._at(name, "x-pyswarm", "cloud_metadata"),
            )
        return wanted

    def _namespace(self, name: str, key: str, value: str) -> str:
        """Resolve a namespace setting such as `pid: service:db` to the full name of the service that owns the
        namespace. Both services then run on one node.
        """
        kind, _, other = value.partition(":")
        if kind not in ("service", "container"):
            return value
        if kind == "container":
            other = self._service_of(other)
        if other not in self._services:
            self._report.error(
                f'"{value}" is not a container of this file: refer to one of its services as "service:NAME"',
                *self._at(name, key),
            )
        return f"service:{self._full_name(other)}"

    def _service_of(self, container: str) -> str:
        """Return the service whose container has this name, or "" if it is not in this file."""
        names = (
            name
            for name, service in self._services.items()
            if container in (service.container_name, f"{self._stack}-{name}-1")
        )
        return next(names, "")

    def _network_mode(self, name: str, service: model.Service) -> str:
        mode = service.network_mode
        if builtin_network := self._own_network(service):
            return builtin_network
        if mode.startswith(JOINING):
            return self._namespace(name, "network_mode", mode)
        if mode not in ("", "bridge", "default"):
            self._report.error(
                f'unknown network mode "{mode}": use host, none or service:NAME, or list a network under "networks"',
                *self._at(name, "network_mode"),
            )
        return ""

    def _networks_of(self, name: str) -> dict[str, model.ServiceNetwork | None]:
        """Return the networks that a service joins directly, rather than by sharing another service's network
        namespace.
        """
        service = self._services[name]
        if service.network_mode in OWN_NETWORKS or service.network_mode.startswith(JOINING):
            return {}
        return dict(service.networks) or {"default": None}

    def _attachments(self, name: str, service: model.Service) -> tuple[NetworkAttachmentSpec, ...]:
        found: list[NetworkAttachmentSpec] = []
        for key, settings in self._networks_of(name).items():
            network = self._project.networks.get(key, model.Network())
            if network.external and network.name in OWN_NETWORKS:
                continue
            settings = settings or model.ServiceNetwork()
            ipv6_unused = not network.enable_ipv6 and any(":" in pool.subnet for pool in network.ipam.config)
            fixed = tuple(filter(None, (settings.ipv4_address, "" if ipv6_unused else settings.ipv6_address)))
            if fixed and not convert_fields.single(service):
                self._report.warn(
                    f"the static address {fixed[0]} can be used by only one task at a time: the service's "
                    "other tasks wait until the address is free",
                    *self._at(name, "networks", key),
                    note_code=NoteCode.STATIC_ADDRESS_SHARED,
                )
            names = [*settings.aliases, name, *self._link_aliases.get(name, ())]
            if service.container_name:
                names.append(service.container_name)
            found.append(
                NetworkAttachmentSpec(
                    target=self._scoped(key, network.name),
                    aliases=tuple(dict.fromkeys(names)),
                    addresses=fixed,
                    driver_opts=settings.driver_opts,
                    mac_address=settings.mac_address,
                    priority=settings.priority,
                    gw_priority=settings.gw_priority,
                    interface_name=settings.interface_name,
                    link_local=tuple(settings.link_local_ips),
                )
            )
        return self._with_macs(name, service, sorted(found, key=lambda attachment: attachment.target))

    def _with_macs(
        self, name: str, service: model.Service, found: Sequence[NetworkAttachmentSpec]
    ) -> tuple[NetworkAttachmentSpec, ...]:
        """Apply the service-level `mac_address` to the network attachment with the highest priority, and return all
        attachments. An attachment's own `mac_address` takes precedence.

        If the service can have several tasks or has no network, the address is ignored with a warning."""
        if not service.mac_address:
            return tuple(found)
        if not found or not convert_fields.single(service):
            self._report.warn(
                '"mac_address" is ignored: it applies only to a service with a single task on one of the '
                "stack's networks",
                *self._at(name, "mac_address"),
                note_code=NoteCode.SETTING_IGNORED,
            )
            return tuple(found)
        first = max(found, key=lambda each: each.priority)
        first_with_mac = replace(first, mac_address=first.mac_address or service.mac_address)
        return tuple(first_with_mac if each is first else each for each in found)

    def _ports(self, name: str, service: model.Service, deploy: model.Deploy) -> tuple[PortConfig, ...]:
        ports: list[PortConfig] = []
        if service.ports and service.network_mode.startswith(JOINING):
            self._report.error(
                f'the service shares the network of "{service.network_mode}", so it cannot publish ports: '
                "publish them on that service or container",
                *self._at(name, "ports"),
            )
            return ()
        if service.ports and self._own_network(service):
            self._report.warn(
                '"ports" has no effect: the service is not on a cluster network',
                *self._at(name, "ports"),
                note_code=NoteCode.SETTING_IGNORED,
            )
            return ()
        for index, port in enumerate(service.ports):
            item_path, at = self._at(name, "ports", index)
            if deploy.endpoint_mode == "dnsrr" and port.mode == "ingress":
                self._report.error(
                    "endpoint_mode dnsrr has no virtual IP, so its ports cannot use the routing mesh: "
                    "publish them with mode: host",
                    item_path,
                    at,
                )
            for published in convert_fields.published(port.published):
                ports.append(convert_fields.port(port, published))
                self._claim(name, ports[-1], item_path, at)
            if len(ports) > MAX_PORTS:
                self._report.error(f"a service cannot have more than {MAX_PORTS} ports", item_path, at)
                break
        return tuple(ports)

    def _claim(self, name: str, port: PortConfig, item_path: str, at: Position) -> None:
        """Reserve an ingress port for a service, and report a conflict with another service."""
        if port.publish_mode != "ingress" or not port.published_port:
            return
        key = (port.published_port, port.protocol, port.host_ip)
        first = self._published.setdefault(key, (name, at))
        if first[1] != at and first[0] != name:
            message = f"port {port.published_port}/{port.protocol} is also published by service {first[0]}"
            self._report.error(
                f"{message}: choose another port, or use mode: host", item_path, at, (("first", first[1]),)
            )

    def _own_network(self, service: model.Service) -> str:
        """Return `host` or `none` if the service uses that network mode, and "" if it joins the cluster's networks."""
        if service.network_mode in OWN_NETWORKS:
            return service.network_mode
        external = [self._project.networks[key] for key in service.networks]
        names = [network.name for network in external if network.external]
        return next((name for name in names if name in OWN_NETWORKS), "")

    # ------------------------------------------------------------------------------------- mounts

    def _mounts(self, name: str, service: model.Service) -> tuple[Mount, ...]:
        mounts = [self._mount(mount) for mount in service.volumes]
        if service.use_api_socket:
            mounts.append(Mount(type="bind", source=docker_socket.PATHS[0], target=docker_socket.PATHS[0]))
        for index, entry in enumerate(service.tmpfs):
            try:
                mounts.append(tmpfs(entry))
            except Invalid as error:
                self._report.error(str(error), self._at(name, "tmpfs", index)[0], self._at(name, "tmpfs")[1])
        mounts += file_binds.convert(self._project, name, {mount.target for mount in mounts})
        file_binds.warn_of_ignored_owners(self._project, name, self._report)
        known = {mount.target for mount in mounts}
        for mount in self._mounts_from(name, service, frozenset((name,))):
            if mount.target not in known:
                known.add(mount.target)
                mounts.append(mount)
        if dumps := self._dump_volume(name, service):
            mounts.append(Mount(source=dumps.name, target=DUMP_VOLUME_PATH, volume_labels=dumps.labels))
        return tuple(mounts)

    def _dump_volume(self, name: str, service: model.Service) -> VolumeSpec | None:
        """Return an empty volume whose backups carry the service's dumps, if it has no named volume that could."""
        if service.pyswarm is None or not service.pyswarm.dump:
            return None
        for mount in map(self._mount, service.volumes):
            if mount.type == "volume" and mount.source and not (mount.read_only or mount.volume_driver):
                return None
        return VolumeSpec(name=f"{self._full_name(name)}.dumps", labels=self._labels)

    def _mounts_from(self, name: str, service: model.Service, seen: frozenset[str]) -> list[Mount]:
        """Return the mounts that `volumes_from` adds."""
        mounts: list[Mount] = []
        for entry in service.volumes_from:
            source, _, access = entry.partition(":")
            if source == "container":
                self._report.error(
                    f'"{entry}" is not a service of this file: name a service, or mount the volumes by name',
                    *self._at(name, "volumes_from"),
                )
            elif source not in self._services:
                self._report.warn(
                    f'"{entry}" has no effect: volumes of containers outside the stack are not mounted',
                    *self._at(name, "volumes_from"),
                )
            elif source not in seen:
                other = self._services[source]
                inherited = [self._mount(mount) for mount in other.volumes]
                taken = file_binds.stored_targets(self._project, name) | {each.target for each in inherited}
                inherited += file_binds.convert(self._project, source, taken)
                inherited += self._mounts_from(source, other, seen | {source})
                anonymous = any(mount.type == "volume" and not mount.source for mount in inherited)
                shared = self._one_machine or (self._compose_style and can_share(other, service))
                if len(seen) == 1 and not shared and (anonymous or not inherited):
                    self._report.warn(
                        f'the anonymous volumes of "{source}" and the VOLUMEs of its image are not shared: '
                        "give them names",
                        *self._at(name, "volumes_from"),
                        note_code=NoteCode.SETTING_IGNORED,
                    )
                mounts += [replace(mount, read_only=True) if access == "ro" else mount for mount in inherited]
        return mounts

    def _mount(self, mount: model.Mount) -> Mount:
        kind = cast(Literal["bind", "volume", "tmpfs", "image", "cluster", "npipe"], mount.type)
        plain = Mount(
            type=kind,
            source=mount.source,
            target=mount.target,
            read_only=mount.read_only,
            consistency=mount.consistency,
        )
        if kind == "bind":
            return replace(
                plain,
                bind_propagation=mount.bind.propagation,
                bind_create_host_path=self._one_machine and mount.bind.create_host_path,
                bind_non_recursive=mount.bind.recursive == "disabled",
                bind_read_only=BIND_READ_ONLY.get(mount.bind.recursive, ""),
            )
        if kind == "tmpfs":
            return replace(plain, tmpfs_size=mount.tmpfs.size, tmpfs_mode=mount.tmpfs.mode)
        if kind == "image":
            return replace(plain, volume_subpath=mount.image.subpath)
        return self._volume_mount(plain, mount)

    def _backup_labels(self, service: model.Service) -> dict[str, str]:
        """Return the label that keeps nodes' directories out of the backups. In a mount, it would restart tasks."""
        targets: list[str] = []
        for mount in service.volumes:
            volume = self._project.volumes.get(mount.source) if mount.type == "volume" else None
            settings = volume.pyswarm if volume and volume.driver_opts else mount.pyswarm
            if settings and settings.backup is False:
                targets.append(clean_path(mount.target))
        return {NO_BACKUP_LABEL: json.dumps(sorted(targets))} if targets else {}

    def _volume_mount(self, plain: Mount, mount: model.Mount) -> Mount:
        volume = self._project.volumes.get(mount.source) if mount.source else None
        labels = dict(mount.volume.labels)
        driver: Driver | None = None
        source = plain.source
        if volume is not None:
            source = self._scoped(mount.source, volume.name)
            if not volume.external:
                labels = {**labels, **volume.labels, **self._labels}
                if volume.driver or volume.driver_opts:
                    driver = Driver(name=volume.driver or "local", options=volume.driver_opts)
        elif not source:
            labels = {**labels, **self._labels}
        return replace(
            plain,
            source=source,
            volume_no_copy=mount.volume.nocopy,
            volume_subpath=mount.volume.subpath,
            volume_labels=labels,
            volume_driver=driver,
        )

    def _references(
        self, kind: Literal["secret", "config"], name: str, known: Mapping[str, model.FileObject]
    ) -> tuple[FileReference, ...]:
        found: list[FileReference] = []
        for mount in file_binds.stored_entries(self._project, name, kind):
            target = mount.target or mount.source
            if kind == "secret":
                target = target.removeprefix("/run/secrets/")
            found.append(
                FileReference(
                    source_name=self._scoped(mount.source, known[mount.source].name),
                    target=target,
                    uid=mount.uid or "0",
                    gid=mount.gid or "0",
                    mode=0o444 if mount.mode is None else mount.mode,
                )
            )
        return tuple(sorted(found, key=lambda reference: (reference.source_name, reference.target)))

    # ---------------------------------------------------------------- other top-level elements

    def _networks(self) -> tuple[tuple[NetworkSpec, ...], tuple[str, ...]]:
        """Return the specs of the networks that services use, and the names of external networks."""
        used = {key for name in self._services for key in self._networks_of(name)}
        if self._project.all_resources:
            used |= declared_keys(self._project.tree, "networks")
        specs: list[NetworkSpec] = []
        outside: set[str] = set()
        for key in sorted(used):
            network = self._project.networks.get(key, model.Network())
            if network.external:
                if network.name not in OWN_NETWORKS:
                    outside.add(network.name)
                continue
            specs.append(self._network(key, network))
            spec_validation.check_network(key, specs[-1], self._project, self._report)
        return tuple(sorted(specs, key=lambda spec: spec.name)), tuple(sorted(outside))

    def _network(self, key: str, network: model.Network) -> NetworkSpec:
        driver = network.driver or "overlay"
        lan = driver in lan_networks.MODES
        if driver != "overlay" and not (lan and network.driver_opts.get(lan_networks.PARENT)):
            self._report.warn(
                f'driver "{driver}" has no effect: an overlay network reaches every node'
                + (
                    ", and is not part of your LAN: set the host interface in driver_opts, such as parent: eth0"
                    if lan
                    else ""
                ),
                *self._project.place("networks", key, "driver"),
                note_code=None if lan else NoteCode.SETTING_IGNORED,
            )
            driver = "overlay"
        if network.ipam.driver not in ("", "default"):
            self._report.warn(
                "a custom IPAM driver has no effect: the managers allocate the addresses",
                *self._project.place("networks", key, "ipam", "driver"),
                note_code=NoteCode.SETTING_IGNORED,
            )
        if network.enable_ipv6 is None and any(":" in pool.subnet for pool in network.ipam.config):
            self._report.warn(
                "the IPv6 subnet has no effect: set enable_ipv6 to use it",
                *self._project.place("networks", key, "ipam"),
                note_code=NoteCode.SETTING_IGNORED,
            )
        return NetworkSpec(
            name=self._scoped(key, network.name),
            labels={**network.labels, **self._labels},
            driver=Driver(name=driver, options=network.driver_opts),
            internal=network.internal,
            attachable=network.attachable,
            enable_ipv4=network.enable_ipv4 is not False,
            enable_ipv6=network.enable_ipv6 is True,
            ipam_driver=Driver(
                name="" if network.ipam.driver == "default" else network.ipam.driver,
                options=network.ipam.options,
            ),
            ipam=tuple(
                IpamPool(
                    subnet=pool.subnet,
                    ip_range=pool.ip_range,
                    gateway=pool.gateway,
                    aux_addresses=pool.aux_addresses,
                )
                for pool in network.ipam.config
                if network.enable_ipv6 or ":" not in pool.subnet
            ),
        )

    def _volumes(self, services: Sequence[ServiceSpec]) -> tuple[tuple[VolumeSpec, ...], tuple[str, ...]]:
        """Return the specs of the named volumes that services mount, and the names of external volumes."""
        used = {
            mount.source
            for service in self._services.values()
            for mount in service.volumes
            if mount.type in ("volume", "cluster") and mount.source in self._project.volumes
        }
        if self._project.all_resources:
            used |= declared_keys(self._project.tree, "volumes")
        specs: dict[str, VolumeSpec] = {}
        outside: set[str] = set()
        for key in sorted(used):
            volume = self._project.volumes[key]
            name = self._scoped(key, volume.name)
            if volume.external:
                spec_validation.check_external_volume(key, volume.pyswarm, self._project, self._report)
                outside.add(name)
                continue
            driver = Driver(name=volume.driver or "local", options=volume.driver_opts)
            if any("{{" in text for text in (name, *volume.driver_opts.values())):
                spec_validation.check_volume(
                    key, VolumeSpec(name="each", driver=driver), self._project, self._report
                )
                spec_validation.check_templated_volume(key, volume.pyswarm, self._project, self._report)
                continue  # a templated name means one volume per task, which each node creates from the mount
            labels = {**volume.labels, **self._labels}
            specs[key] = convert_fields.volume(volume.pyswarm, name, labels, driver)
            spec_validation.check_volume(key, specs[key], self._project, self._report)
        spec_validation.check_protection(specs, services, self._project, self._report)
        for_dumps = (self._dump_volume(name, service) for name, service in self._services.items())
        volumes = (*specs.values(), *filter(None, for_dumps))
        return tuple(sorted(volumes, key=lambda spec: spec.name)), tuple(sorted(outside))

    def _used(self, kind: Literal["secret", "config"]) -> frozenset[str]:
        """Return the keys of the secrets or configs that the services need from the cluster."""
        mounted = frozenset(
            mount.source
            for name in self._selected
            for mount in file_binds.stored_entries(self._project, name, kind)
        )
        if kind == "config":
            return mounted
        services = [self._services[name] for name in self._selected]
        routed = {key for each in services for _, _, key in convert_domains.secrets_of(each)}
        return mounted | (routed & self._project.secrets.keys())

    def _setting_secrets(self, volumes: Sequence[VolumeSpec], previews: PreviewSettings | None) -> set[str]:
        """Return the full names under which backups and previews may look for their secrets."""
        backups = {volume.backup.secret for volume in volumes if volume.backup is not None}
        names = backups | {member_name(self._stack, name) for name in backups}
        return names | {previews.basic_auth} if previews is not None else names

    def _build_only_secrets(self, needed: Collection[str]) -> set[str]:
        """Return the keys of the secrets that a build uses, and neither an enabled service nor a setting (`needed`)."""
        all_services = (*self._project.services.values(), *self._project.disabled.values())
        keys = {mount.source for service in all_services if service.build for mount in service.build.secrets}
        for service in self._services.values():
            keys -= {mount.source for mount in service.secrets}
            keys -= {key for _, _, key in convert_domains.secrets_of(service)}
        return {key for key in keys if self._secret_name(key) not in needed}

    def _external(
        self, kind: Literal["secret", "config"], entries: Mapping[str, model.FileObject]
    ) -> tuple[str, ...]:
        names = (self._scoped(key, entries[key].name) for key in self._used(kind) if entries[key].external)
        return tuple(sorted(names))

    def _file_objects(
        self,
        kind: Literal["secret", "config"],
        entries: Mapping[str, model.FileObject],
        needed: Collection[str] = (),
    ) -> list[tuple[str, model.FileObject, bytes]]:
        """Return the name, definition and data of each secret or config to create, sorted by name.

        Where services bind files, a file is stored only if a service needs that, or its full name is in `needed`."""
        limit = MAX_SECRET if kind == "secret" else MAX_CONFIG
        used = self._used(kind)
        found: list[tuple[str, model.FileObject, bytes]] = []
        for key, entry in entries.items():
            if entry.external:
                continue
            content = self._project.contents[(kind, key)]
            is_needed = key in used or self._scoped(key, entry.name) in needed
            if content.path and self._project.binding_services and not is_needed:
                continue
            path, at = self._project.place(f"{kind}s", key)
            if content.missing:
                if key in used:
                    self._report.error(content.missing, path, at, variables=content.variables)
                elif not self._project.unselected:  # otherwise one of those may use it
                    self._report.warn(
                        f"skipped because no service uses it: {content.missing}",
                        path,
                        at,
                        note_code=NoteCode.SETTING_IGNORED,
                    )
                continue
            if warning := sops.file_warning(entry.file or f"{kind} {key}", content.data):
                self._report.warn(warning, path, at)
            if len(content.data) > limit:
                self._report.error(
                    f"the data is {len(content.data)} bytes, above the limit of {limit}", path, at
                )
            found.append((self._scoped(key, entry.name), entry, content.data))
        return sorted(found, key=lambda item: item[0])

    def _secret(self, name: str, entry: model.FileObject, data: bytes) -> SecretSpec:
        return SecretSpec(
            name=name,
            labels={**entry.labels, **self._labels},
            data=data,
            driver=Driver(name=entry.driver, options=entry.driver_opts) if entry.driver else None,
            templating=Driver(name=entry.template_driver) if entry.template_driver else None,
        )

    def _config(self, name: str, entry: model.FileObject, data: bytes) -> ConfigSpec:
        return ConfigSpec(
            name=name,
            labels={**entry.labels, **self._labels},
            data=data,
            templating=Driver(name=entry.template_driver) if entry.template_driver else None,
        )

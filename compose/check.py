"""Consistency checks across a project: every referenced name exists, and no settings contradict each other."""

from collections.abc import Collection, Mapping

from compose.errors import Position, Report, near_miss
from compose.tree import Node, below, child_path, mapping, sequence
from pyswarm.plumbing.hostport import parse_ip
from pyswarm.status.note_codes import NoteCode


def check(root: Node, report: Report, disabled: Mapping[str, Node]) -> None:
    """Add an error to `report` for each undefined reference or contradictory setting in a project.

    `disabled` holds the services that no active profile enables.
    """
    _Checker(root, report, disabled).run()


def check_container_names(services: Mapping[str, Node], report: Report) -> None:
    """Add an error to `report` for each service whose `container_name` an earlier one has."""
    owners: dict[str, str] = {}
    for name, service in services.items():
        container = service.get("container_name")
        if container is not None and (owner := owners.setdefault(container.text(), name)) != name:
            report.error(
                f'container name "{container.text()}" is already in use by service {owner}',
                f"{child_path('services', name)}.container_name",
                container.pos,
            )


class _Checker:
    def __init__(self, root: Node, report: Report, disabled: Mapping[str, Node]) -> None:
        self._root = root
        self._report = report
        self._disabled = disabled
        self._services = mapping(root.get("services"))
        self._networks = mapping(root.get("networks"))
        self._volumes = mapping(root.get("volumes"))
        self._secrets = mapping(root.get("secrets"))
        self._configs = mapping(root.get("configs"))
        self._models = mapping(root.get("models"))
        self._invalid = report.mistaken(2)

    def run(self) -> None:
        for name, node in self._services.items():
            self._service(child_path("services", name), node)
        self._sources("secrets", self._secrets)
        self._sources("configs", self._configs)
        for kind in ("networks", "volumes", "secrets", "configs"):
            self._external(kind, mapping(self._root.get(kind)))
        self._cycles()

    # ------------------------------------------------------------------------------------- services

    def _service(self, path: str, node: Node) -> None:
        value = mapping(node)
        has_source = any(_is_set(value.get(key)) for key in ("image", "build", "provider"))
        if not has_source and path not in self._invalid:
            empty = (
                f": {image.via} is empty" if (image := value.get("image")) is not None and image.via else ""
            )
            self._report.error(f'needs "image" or "build"{empty}', path, node.pos)
        self._networks_of(value, path)
        self._references(value, path)
        self._depends(value, path)
        self._health(value, path)
        self._scale(value, path)
        self._cluster(value.get("x-pyswarm"), f"{path}.x-pyswarm")
        self._limits(value, path)
        self._mounts(value, path)
        self._build(value, path)
        self._watch(value, path)

    def _suggestion(self, name: str, known: Collection[str]) -> str:
        return "" if self._report.full else near_miss(name, tuple(known))

    def _undefined(self, kind: str, name: str, known: Collection[str], path: str, at: Position) -> None:
        hint = self._suggestion(name, known) or f': define it under the top-level "{kind}s"'
        self._report.error(f'{kind} "{name}" is not defined{hint}', path, at)

    def _networks_of(self, value: Mapping[str, Node], path: str) -> None:
        networks = value.get("networks") or Node({})
        for name, settings in mapping(networks).items():
            item_path = child_path(f"{path}.networks", name)
            if name not in self._networks:
                self._undefined("network", name, self._networks, item_path, networks.key_position(name))
            given = {key: settings.get(key) for key in ("ipv4_address", "ipv6_address")}
            more = sequence(settings.get("link_local_ips"))
            given |= {f"link_local_ips[{index}]": address for index, address in enumerate(more)}
            for key, address in given.items():
                if address is not None and parse_ip(address.text()) is None:
                    self._report.error(
                        f'"{address.text()}" is not an IP address', f"{item_path}.{key}", address.pos
                    )
        mode = value.get("network_mode")
        if mode is not None and mode.value and mapping(networks):
            self._report.error(
                '"network_mode" and "networks" cannot be used together', f"{path}.network_mode", mode.pos
            )

    def _references(self, value: Mapping[str, Node], path: str) -> None:
        for kind, known in (("secret", self._secrets), ("config", self._configs)):
            for index, item in enumerate(sequence(value.get(f"{kind}s"))):
                self._file_mount(kind, known, item, f"{path}.{kind}s[{index}]")
        for index, item in enumerate(sequence(below(value.get("build"), "secrets"))):
            self._file_mount("secret", self._secrets, item, f"{path}.build.secrets[{index}]")
        models = value.get("models") or Node({})
        for name in mapping(models):
            if name not in self._models:
                item_path = child_path(f"{path}.models", name)
                self._undefined("model", name, self._models, item_path, models.key_position(name))
        config = below(value.get("credential_spec"), "config")
        if config is not None and config.text() not in self._configs:
            self._undefined(
                "config", config.text(), self._configs, f"{path}.credential_spec.config", config.pos
            )

    def _file_mount(self, kind: str, known: Mapping[str, Node], item: Node, path: str) -> None:
        source = item.get("source")
        if source is None:
            self._report.error('key "source" is missing', path, item.pos)
        elif source.text() not in known:
            self._undefined(kind, source.text(), known, path, source.pos)

    def _depends(self, value: Mapping[str, Node], path: str) -> None:
        depends = value.get("depends_on") or Node({})
        for target, settings in mapping(depends).items():
            item_path = f"{path}.{settings.via}" if settings.via else child_path(f"{path}.depends_on", target)
            position = depends.key_position(target)
            required = settings.get("required")
            if target in self._services:
                continue
            if required is not None and required.value is False:
                if target not in self._disabled:
                    self._report.warn(
                        f'service "{target}" is not defined: the dependency is ignored',
                        item_path,
                        position,
                        note_code=NoteCode.SETTING_IGNORED,
                    )
                continue
            if target in self._disabled:
                profiles = ", ".join(item.text() for item in sequence(self._disabled[target].get("profiles")))
                message = f'service "{target}" is only enabled by the profile {profiles}'
                self._report.error(f"{message}: enable it, or set required: false", item_path, position)
                continue
            hint = self._suggestion(target, self._services)
            self._report.error(f'service "{target}" is not defined{hint}', item_path, position)

    def _health(self, value: Mapping[str, Node], path: str) -> None:
        health = value.get("healthcheck")
        if health is None:
            return
        disable, test = health.get("disable"), health.get("test")
        words = sequence(test)
        if disable is not None and disable.value is True and words and words[0].value != "NONE":
            self._report.warn(
                '"test" has no effect: "disable" is set',
                f"{path}.healthcheck",
                health.key_position("disable"),
                note_code=NoteCode.SETTING_IGNORED,
            )
        interval, period = health.get("start_interval"), health.get("start_period")
        if interval is not None and period is None:
            self._report.warn(
                '"start_interval" applies only during "start_period", which is not set',
                f"{path}.healthcheck.start_interval",
                interval.pos,
                note_code=NoteCode.SETTING_IGNORED,
            )

    def _scale(self, value: Mapping[str, Node], path: str) -> None:
        replicas, mode = below(value.get("deploy"), "replicas"), below(value.get("deploy"), "mode")
        scale = value.get("scale")
        if scale is not None and replicas is not None and scale.value != replicas.value:
            self._report.error('"scale" and "deploy.replicas" differ', f"{path}.scale", scale.pos)
        if mode is not None and mode.value in ("global", "global-job") and _above(replicas, 1):
            assert replicas is not None
            self._report.error(
                f'"replicas" cannot be set in mode {mode.value}: one task runs on each node',
                f"{path}.deploy.replicas",
                replicas.pos,
            )
        name = value.get("container_name")
        count = replicas if replicas is not None else scale
        if name is not None and _above(count, 1):
            self._report.error(
                f'container_name "{name.text()}" cannot be shared by {count.value if count else 0} containers',
                f"{path}.container_name",
                name.pos,
            )

    def _cluster(self, node: Node | None, path: str) -> None:
        """Check the `x-pyswarm` extension: the schedule is complete and the autoscale bounds are consistent."""
        schedule = below(node, "schedule")
        if schedule is not None:
            alias, cron = schedule.get("schedule"), schedule.get("cron")
            if alias is None and cron is None:
                self._report.error('key "cron" is missing', f"{path}.schedule", schedule.pos)
            elif alias is not None and cron is not None:
                self._report.error(
                    '"schedule" and "cron" cannot be used together', f"{path}.schedule", cron.pos
                )
        autoscale = below(node, "autoscale")
        if autoscale is None:
            return
        low, high = autoscale.get("min"), autoscale.get("max")
        bounds = [bound.value for bound in (low, high) if bound is not None and isinstance(bound.value, int)]
        if low is not None and len(bounds) == 2 and bounds[0] > bounds[1]:
            self._report.error(f'"min" {bounds[0]} is above "max" {bounds[1]}', f"{path}.autoscale", low.pos)
        if not any(autoscale.get(key) for key in ("cpu", "memory", "metric")):
            self._report.error(
                'needs a scaling target: "cpu", "memory", or "metric" and "target"',
                f"{path}.autoscale",
                autoscale.pos,
            )
        if (autoscale.get("metric") is None) != (autoscale.get("target") is None):
            self._report.error(
                '"metric" and "target" must be used together', f"{path}.autoscale", autoscale.pos
            )

    def _limits(self, value: Mapping[str, Node], path: str) -> None:
        for key, where, other in (
            ("mem_limit", "limits", "memory"),
            ("cpus", "limits", "cpus"),
            ("pids_limit", "limits", "pids"),
            ("mem_reservation", "reservations", "memory"),
        ):
            short_form, deploy_form = value.get(key), below(value.get("deploy"), "resources", where, other)
            if short_form is not None and deploy_form is not None and short_form.value != deploy_form.value:
                self._report.error(
                    f'"{key}" and "deploy.resources.{where}.{other}" differ: set one of them',
                    f"{path}.{key}",
                    short_form.pos,
                    (("other", deploy_form.pos),),
                )

    def _mounts(self, value: Mapping[str, Node], path: str) -> None:
        for index, mount in enumerate(sequence(value.get("volumes"))):
            item_path = f"{path}.volumes[{index}]"
            if not isinstance(mount.value, dict):
                continue  # already reported while parsing
            kind, source, target = mount.get("type"), mount.get("source"), mount.get("target")
            if target is None or not target.value:
                self._report.error('key "target" is missing', item_path, mount.pos)
            if kind is None:
                continue
            if kind.value in ("bind", "image") and (source is None or not source.value):
                self._report.error(f'a mount of type {kind.value} needs "source"', item_path, mount.pos)
            if source is None or not source.value:
                continue
            if kind.value == "volume" and source.text() not in self._volumes:
                self._undefined("volume", source.text(), self._volumes, item_path, source.pos)
            if kind.value == "tmpfs":
                self._report.warn(
                    "has no effect: a tmpfs has no source",
                    f"{item_path}.source",
                    source.pos,
                    note_code=NoteCode.SETTING_IGNORED,
                )

    def _build(self, value: Mapping[str, Node], path: str) -> None:
        build = value.get("build")
        if build is None:
            return
        inline, file = build.get("dockerfile_inline"), build.get("dockerfile")
        if inline is not None and file is not None and file.value:
            self._report.error(
                '"dockerfile" and "dockerfile_inline" cannot be used together', f"{path}.build", file.pos
            )
        for name, context in mapping(build.get("additional_contexts")).items():
            target = context.text().removeprefix("service:")
            if target != context.text() and target not in {**self._services, **self._disabled}:
                hint = self._suggestion(target, self._services)
                item_path = child_path(f"{path}.build.additional_contexts", name)
                self._report.error(f'service "{target}" is not defined{hint}', item_path, context.pos)
        platform = value.get("platform")
        platforms = sequence(build.get("platforms"))
        if platform is not None and platforms and platform.value not in [item.value for item in platforms]:
            self._report.error(
                f'"platforms" of the build does not include the service\'s platform "{platform.text()}"',
                f"{path}.build.platforms",
                platforms[0].pos,
            )

    def _watch(self, value: Mapping[str, Node], path: str) -> None:
        for index, rule in enumerate(sequence(below(value.get("develop"), "watch"))):
            action = rule.get("action")
            if action is not None and "sync" in action.text() and rule.get("target") is None:
                self._report.error(
                    f'action {action.text()} needs "target"', f"{path}.develop.watch[{index}]", action.pos
                )

    # -------------------------------------------------------------------- other top-level elements

    def _sources(self, kind: str, entries: Mapping[str, Node]) -> None:
        keys = ("file", "environment", "content")
        for name, node in entries.items():
            path = child_path(kind, name)
            external = node.get("external")
            if external is not None and external.value is True:
                continue
            given = [key for key in keys if node.get(key) is not None]
            if not given and node.get("driver") is None:
                self._report.error(f"needs one of {', '.join(keys)}, or external: true", path, node.pos)
            elif len(given) > 1:
                names = " and ".join(f'"{key}"' for key in given)
                self._report.error(f"{names} cannot be used together", path, node.key_position(given[1]))

    def _external(self, kind: str, entries: Mapping[str, Node]) -> None:
        """Report creation settings, such as `driver`, on networks, volumes, secrets or configs marked
        `external`. As in Docker Compose, they are errors for volumes and warnings for the other kinds.
        """
        for name, node in entries.items():
            external = node.get("external")
            if external is None or external.value is not True:
                continue
            for key, child in mapping(node).items():
                if key in ("external", "name", "ipam") or key.startswith("x-") or not _is_set(child):
                    continue
                message = f'"{key}" does not apply to an external resource, which is not created by this file'
                path, position = f"{child_path(kind, name)}.{key}", node.key_position(key)
                if kind == "volumes":
                    self._report.error(message, path, position)
                else:
                    self._report.warn(message, path, position, note_code=NoteCode.SETTING_IGNORED)

    def _cycles(self) -> None:
        """Report one dependency cycle for each group of services that depend on each other."""
        state: dict[str, int] = {}
        for start in self._services:
            if state.get(start) is None:
                self._visit(start, state)

    def _visit(self, start: str, state: dict[str, int]) -> None:
        trail = [start]
        pending = [iter(mapping(self._services[start].get("depends_on")))]
        state[start] = 1
        while pending:
            following = next(pending[-1], None)
            if following is None:
                pending.pop()
                state[trail.pop()] = 2
            elif following in self._services and state.get(following) is None:
                state[following] = 1
                trail.append(following)
                pending.append(iter(mapping(self._services[following].get("depends_on"))))
            elif state.get(following) == 1:
                cycle = [*trail[trail.index(following) :], following]
                depends = self._services[trail[-1]].get("depends_on")
                assert depends is not None
                self_cycle = len(cycle) == 2
                self._report.error(
                    "depends on itself" if self_cycle else f"dependency cycle: {' -> '.join(cycle)}",
                    f"{child_path('services', trail[-1])}.depends_on",
                    depends.key_position(following),
                )


def _is_set(node: Node | None) -> bool:
    return node is not None and node.value is not None and node.value != ""


def _above(node: Node | None, limit: int) -> bool:
    return node is not None and isinstance(node.value, int) and node.value > limit

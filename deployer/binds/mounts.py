"""Rewrites a stack's specs according to the decisions about its relative binds. Does no I/O."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from compose import convert_fields
from compose.convert import StackSpecs
from deployer.binds.bundles import Source
from deployer.binds.decisions import Decision, Facts, InVolume, OnNode, Shipped
from deployer.binds.declared import Bind, below
from deployer.binds.deployed import SENDS_LABEL, content_path
from pyswarm.identity.stack_names import stack_labels
from pyswarm.identity.workloads import KEEPS_CHANGED_FILES
from pyswarm.plumbing.grouping import group_by
from pyswarm.rules.bundles.names import CONTENT, FILE_LABEL, PATH_LABEL
from pyswarm.rules.volumes.changed_files import STATIC_SUFFIXES, UNTIL_CHANGED_LABEL
from pyswarm.rules.volumes.volume_groups import declared_followers, users_by_volume
from pyswarm.specs import Driver, Mount, ServiceSpec, VolumeSpec, with_container


class Layout:
    """Arranges a stack's binds in trees. A tree is a volume or a read-only bundle, and is named by its root's path."""

    def __init__(self, facts: Facts, decisions: Mapping[str, Decision]) -> None:
        self._facts = facts
        self._decisions = decisions
        self._binds = {mount.source: bind for bind in facts.binds for _, mount in bind.uses}

    def root(self, bind: Bind) -> str:
        decision = self._decisions[bind.path]
        return decision.root if isinstance(decision, InVolume) else bind.path

    def senders(self) -> dict[str, list[Bind]]:
        """Return, for each tree that has a bundle, the binds whose files are in it."""
        return group_by(filter(self._sends, self._facts.binds), self.root)

    def entries(self, bind: Bind) -> dict[str, Source]:
        """Return a bind's part of its tree's bundle."""
        top = content_path(bind.path, self.root(bind))
        mount_points = dict.fromkeys(rest for _, rest in self._nested(bind))
        entries = {"": None, **mount_points, **self._facts.contents[bind.path].entries}
        return {f"{top}/{name}".rstrip("/"): source for name, source in entries.items()}

    def rewrite(self, specs: StackSpecs, bundles: Mapping[str, str]) -> StackSpecs:
        """Return the specs with their binds replaced, and the new volumes. `bundles` has each tree's bundle id."""
        roots = {decision.root for decision in self._decisions.values() if isinstance(decision, InVolume)}
        own = {root: self._volume(specs.stack, root) for root in roots}
        services = tuple(self._service(spec, bundles) for spec in specs.services)
        declared = (*specs.volumes, *own.values())
        failing_over = {volume.name for volume in declared if volume.failover is not None}
        failing_over |= {volume.spec.name for volume in declared_followers(declared, services)}
        for root, volume in own.items():
            if volume.per_node and self._follows_changes(root, services, failing_over):
                own[root] = replace(volume, labels={**volume.labels, UNTIL_CHANGED_LABEL: "true"})
        volumes = sorted((*specs.volumes, *own.values()), key=lambda volume: volume.name)
        return replace(specs, services=services, volumes=tuple(volumes))

    def separated_from(self, inner: Bind) -> Bind | None:
        """Return a directory above `inner` whose services see another copy of it, if either copy is writable."""
        if inner.writable and not self._is_file(inner):
            return None  # `_nested` mounts it into those services
        places = {(service.name, mount.target) for service, mount in inner.uses}
        for outer in reversed(self._facts.binds):
            rest = below(inner.path, outer.path)
            if rest and (inner.writable or outer.writable) and not self._together(inner, outer):
                seen = {(service.name, f"{m.target.rstrip('/')}/{rest}") for service, m in outer.uses}
                if not seen <= places:
                    return outer
        return None

    def _follows_changes(self, root: str, services: Sequence[ServiceSpec], failing_over: set[str]) -> bool:
        """Return whether a file's per-node volume is to get a home node once a container has changed the file.

        That would hold back a failover of the service's other volumes, and force several users onto one node."""
        chosen = (b.settings.per_node for b in self._facts.binds if b.path == root and b.settings)
        name = self._facts.deployed.volume_name(root)
        users = users_by_volume(services).get(name, ())
        if any(chosen) or len(users) != 1 or not root.endswith(STATIC_SUFFIXES):
            return False
        (user,) = users
        single = user.mode.kind == "replicated" and user.mode.replicas <= 1 and user.autoscale is None
        return (
            KEEPS_CHANGED_FILES.holds(user)
            and single
            and not user.volumes_per_slot
            and failing_over.isdisjoint(mount.source for mount in user.task.container.mounts)
        )

    def _sends(self, bind: Bind) -> bool:
        decision = self._decisions[bind.path]
        return isinstance(decision, Shipped) or (
            isinstance(decision, InVolume) and decision.sends != "nothing"
        )

    def _nested(self, outer: Bind) -> Iterator[tuple[Bind, str]]:
        """Yield the data directories inside `outer` that are stored apart from it, with their relative paths."""
        for bind in self._facts.binds:
            rest = below(bind.path, outer.path)
            if rest and bind.writable and not self._together(bind, outer) and not self._is_file(bind):
                yield bind, rest

    def _together(self, inner: Bind, outer: Bind) -> bool:
        if isinstance(self._decisions[inner.path], OnNode):
            return isinstance(self._decisions[outer.path], OnNode)
        return self.root(inner) == self.root(outer)

    def _is_file(self, bind: Bind) -> bool:
        kind, volume = self._facts.contents[bind.path].kind, self._facts.deployed.volumes.get(bind.path)
        return kind in ("file", "special") or (
            kind == "missing" and volume is not None and FILE_LABEL in volume.labels
        )

    def _service(self, spec: ServiceSpec, bundles: Mapping[str, str]) -> ServiceSpec:
        mounts: list[Mount] = []
        nested: dict[str, Mount] = {}
        for mount in spec.task.container.mounts:
            bind = self._binds.get(mount.source) if mount.type == "bind" else None
            mounts.append(mount if bind is None else self._mount(bind, mount, bundles))
            for inner, rest in () if bind is None else self._nested(bind):
                target = f"{mount.target.rstrip('/')}/{rest}"
                nested[target] = self._mount(inner, replace(mount, target=target), bundles)
        for mount in mounts:
            nested.pop(mount.target.rstrip("/"), None)
        return with_container(spec, mounts=(*mounts, *nested.values()))

    def _mount(self, bind: Bind, declared: Mount, bundles: Mapping[str, str]) -> Mount:
        mount = Mount(target=declared.target, read_only=declared.read_only, project_path=bind.path)
        match self._decisions[bind.path]:
            case OnNode(source):
                return replace(declared, source=source)
            case Shipped():
                return replace(mount, type="bundle", bundle=bundles[bind.path], volume_subpath=CONTENT)
            case InVolume(root):
                # A service that sees none of the shipped files is not updated when they change.
                visible = (b for b in self._facts.binds if below(b.path, bind.path) is not None)
                sees_files = any(self._sends(b) and self.root(b) == root for b in visible)
                bundle = bundles[root] if sees_files else ""
                return replace(
                    mount,
                    source=self._facts.deployed.volume_name(root),
                    volume_no_copy=True,
                    volume_subpath=content_path(bind.path, root),
                    bundle=bundle,
                    on_conflict=bind.on_conflict or self._facts.deployed.on_conflict(bind.path, bundle),
                )

    def _volume(self, stack: str, root: str) -> VolumeSpec:
        deployed = self._facts.deployed
        decided = ((bind, self._decisions[bind.path]) for bind in self._facts.binds)
        members = [(bind, d) for bind, d in decided if isinstance(d, InVolume) and d.root == root]
        sends = deployed.sends_in(root) | {bind.path: decision.sends for bind, decision in members}
        labels = {**stack_labels(stack), PATH_LABEL: root, SENDS_LABEL: json.dumps(sends, sort_keys=True)}
        first, decision = members[0]
        if first.path == root and self._is_file(first):
            labels[FILE_LABEL] = "true"
        settings = next((bind.settings for bind, _ in members if bind.settings), None)
        volume = convert_fields.volume(settings, deployed.volume_name(root), labels, Driver(name="local"))
        if volume.per_node is not None or volume.copies or volume.backup:
            return volume
        existing = deployed.volumes.get(root)
        return replace(volume, per_node=existing.per_node if existing else decision.per_node or None)

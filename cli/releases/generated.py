"""Writes a Compose file for a revision that has no files, such as one that Docker's client deployed."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace

from compose.convert_domains import entry_of
from compose.deployment import specs_of
from compose.errors import ComposeErrors
from compose.files import MemoryDisk
from compose.load import load_project
from compose.plan import FieldChange, plan_stack
from compose.revisions import plan_inputs
from deployer.migration import swarm_file
from deployer.migration.swarm_file import Entry, present
from engine_api.structs.services import service_spec_json
from pyswarm.api import KEPT_SECRET, RevisionContent, SourceFile, StackSources
from pyswarm.docker.gotemplate import to_json
from pyswarm.identity.stack_names import member_key, read_stack_label, stack_of
from pyswarm.objects import Config, Secret
from pyswarm.specs import (
    IMAGE_LABEL,
    STACK_LABEL,  # noqa: TID251 (only to leave it out)
    VERSION_OF_LABEL,
    FileReference,
    Mount,
    NetworkAttachmentSpec,
    Route,
    ServiceSpec,
    base_name,
)

MAIN = "compose.yml"
_IMPLIED: dict[str, object] = {
    "task.container.stop_grace_period": 10.0,
    "task.container.isolation": "default",
    "task.restart.delay": 5.0,
    "update.monitor": 5.0,
    "rollback.monitor": 5.0,
}
"""Default values that Docker's client sends explicitly, and that the generated Compose file omits."""
_BOOKKEEPING = ("asked", f"labels.{IMAGE_LABEL}", "task.placement.platforms")


def sources_of(stack: str, content: RevisionContent) -> tuple[StackSources, list[str]]:
    """Return a generated Compose file for the revision, and a warning for each setting that it cannot express."""
    writer = _Writer(stack, content)
    text = swarm_file.render(writer.document(), [f"Made from the specs of the stack {stack}."])
    files = (SourceFile(name=MAIN, data=text.encode()), *writer.files.values())
    return StackSources(compose_files=(MAIN,), files=files), _losses(stack, content, files)


def _losses(stack: str, content: RevisionContent, files: Sequence[SourceFile]) -> list[str]:
    """Load the generated files, and return a warning for each object whose settings differ from the revision's."""
    disk = MemoryDisk({f"/{stack}/{each.name}": each.data for each in files})
    try:
        specs = specs_of(
            load_project([f"/{stack}/{MAIN}"], project_name="stack", environ={}, disk=disk), stack
        )
    except ComposeErrors as errors:
        return [f"the file must be corrected before it can be deployed: {errors}"]
    _, state, _, versions = plan_inputs(stack, content, content)
    lost = (
        (change, [each.path for each in change.fields if _is_lost(each)])
        for change in plan_stack(specs, state, False, versions).changes
    )
    return [
        f"{change.kind} {change.name}: the file lacks {', '.join(paths)}" for change, paths in lost if paths
    ]


def _is_lost(field: FieldChange) -> bool:
    return bool(field.old) and field.path not in _BOOKKEEPING and _IMPLIED.get(field.path) != field.old


class _Writer:
    def __init__(self, stack: str, content: RevisionContent) -> None:
        self._stack = stack
        self._content = content
        self._sections: dict[str, Entry] = {"networks": {}, "volumes": {}, "secrets": {}, "configs": {}}
        self.files: dict[str, SourceFile] = {}

    def document(self) -> Entry:
        services = {self._key(spec.name): self._service(spec) for spec in self._content.services}
        return present(services=services, **self._sections)

    def _key(self, name: str) -> str:
        return member_key(self._stack, name)

    def _declare(self, section: str, name: str, entry: Entry | None) -> str:
        """Add an object to a top-level section, such as `networks`, and return its key. If `entry` is None, the object
        is declared external."""
        if entry is None:
            self._sections[section][name] = {"external": True}
            return name
        key = self._key(name)
        self._sections[section][key] = entry | present(name=name if key == name else "")
        return key

    def _service(self, spec: ServiceSpec) -> Entry:
        """Return a service's Compose entry: the Swarm settings as `pyswarm migrate` writes them, plus pyswarm's own."""
        docker = json.loads(to_json(service_spec_json(spec)))
        container = spec.task.container
        mounts = zip(
            container.mounts, docker["TaskTemplate"]["ContainerSpec"].get("Mounts") or (), strict=True
        )
        networks = dict(self._network(each, spec) for each in spec.task.networks)
        cron = spec.cron
        extension = swarm_file.extension(docker) | present(
            schedule=cron
            and present(cron=cron.schedule, time_zone=cron.time_zone, concurrency=cron.concurrency),
            volumes_per_slot=spec.volumes_per_slot,
            dump="app-only" if spec.dump_app_only else spec.dump,
            cloud_metadata=container.cloud_metadata,
            pre_deploy=list(spec.pre_deploy),
            scrub=list(spec.scrub),
            domains=[self._domain(route) for route in spec.domains],
        )
        return swarm_file.service(docker) | present(
            image=container.image,
            privileged=container.privileged,
            network_mode=container.network_mode.replace(f"service:{self._stack}_", "service:"),
            networks=networks if any(networks.values()) else list(networks),
            volumes=[self._mount(mount, found) for mount, found in mounts],
            secrets=[self._file("secrets", each, self._content.secrets) for each in container.secrets],
            configs=[self._file("configs", each, self._content.configs) for each in container.configs],
            depends_on={
                self._key(dependency.service): {
                    "condition": dependency.condition,
                    "restart": dependency.restart,
                    "required": dependency.required,
                }
                for dependency in spec.depends_on
            },
            **{"x-pyswarm": extension},
        )

    def _network(self, attachment: NetworkAttachmentSpec, service: ServiceSpec) -> tuple[str, Entry]:
        stack_network = next(
            (each for each in self._content.networks if each.name == attachment.target), None
        )
        entry = stack_network and present(
            driver_opts=dict(stack_network.driver.options),
            attachable=stack_network.attachable,
            internal=stack_network.internal,
            enable_ipv6=stack_network.enable_ipv6,
            ipam=present(
                config=[present(subnet=pool.subnet, gateway=pool.gateway) for pool in stack_network.ipam]
            ),
            labels=_own_labels(stack_network.labels),
        )
        aliases = [each for each in attachment.aliases if each != self._key(service.name)]
        return self._declare("networks", attachment.target, entry), present(aliases=aliases)

    def _mount(self, mount: Mount, docker: Entry) -> str | Entry:
        if not mount.project_path or mount.type == "bind":
            return swarm_file.mount(docker, self._source(mount))
        bind = {"Type": "bind", "Target": mount.target, "ReadOnly": mount.read_only}
        return swarm_file.mount(bind, mount.project_path)

    def _source(self, mount: Mount) -> str:
        if mount.type != "volume" or not mount.source:
            return mount.source
        if read_stack_label(mount.volume_labels) != self._stack:
            return self._declare("volumes", mount.source, None)
        options = dict(mount.volume_driver.options) if mount.volume_driver is not None else None
        return self._declare(
            "volumes", mount.source, present(driver_opts=options, labels=_own_labels(mount.volume_labels))
        )

    def _file(
        self, section: str, reference: FileReference, versions: Sequence[Secret | Config]
    ) -> str | Entry:
        found = next((each for each in versions if each.id == reference.source_id), None)
        key = self._declare_file(section, reference.source_name, found)
        target = reference.target or reference.source_name
        return swarm_file.file_reference(
            key, {"Name": target, "UID": reference.uid, "GID": reference.gid, "Mode": reference.mode}
        )

    def _declare_file(self, section: str, name: str, source: Secret | Config | None) -> str:
        """Declare a secret or config, as external unless it is the stack's own, and return its key."""
        if source is None or stack_of(source) != self._stack:
            return self._declare(section, name, None)
        name = base_name(source.spec)
        file = SourceFile(name=f"{section}/{self._key(name)}", kind="config", data=source.spec.data)
        if isinstance(source, Secret):
            file = replace(file, kind="secret", data=KEPT_SECRET + source.id.encode() + b"\n")
        self.files[file.name] = file
        templating = source.spec.templating
        entry = present(
            file=file.name,
            template_driver=templating and templating.name,
            labels=_own_labels(source.spec.labels),
        )
        return self._declare(section, name, entry)

    def _domain(self, route: Route) -> Entry:
        secrets = {secret.spec.name: secret for secret in self._content.secrets}
        route = route.with_secrets(lambda name: self._declare_file("secrets", name, secrets.get(name)))
        return entry_of(route)


def _own_labels(labels: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in labels.items() if key not in (STACK_LABEL, VERSION_OF_LABEL)}

"""Works out the deploys of a temporary copy from a release of its original. Does no I/O."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256

from manager.auth.previews import permission
from manager.auth.rbac import Access
from manager.core.factory import ObjectFactory
from manager.core.planner import Transaction
from manager.core.sealed import inputs_of, unpack
from manager.core.state import View
from manager.data.restore_points.definitions import list_files
from manager.releases import contents
from manager.releases.copies.specs import Conversion, keep_services, select_services
from manager.releases.restores.definition import find_definition
from manager.releases.restores.refresh_plans import list_external
from manager.secrets.copied_values import ValueFilter
from manager.secrets.release_values import convert_env_files
from manager.stacks import changes, previews
from manager.tasks.unscrubbed import is_database_server
from pyswarm.api import (
    CopyPlan,
    CopyStackRequest,
    DeployRequest,
    Release,
    RestoredCode,
    RevisionContent,
)
from pyswarm.errors import Invalid
from pyswarm.identity.stack_names import copies_name, shared_name
from pyswarm.objects import Config, Preview, Secret, Volume
from pyswarm.rules.data.contents import contents_of_service
from pyswarm.rules.databases.dumps.tools import dumpable
from pyswarm.rules.stacks.revisions import files_revision
from pyswarm.rules.volumes.volume_writers import mounts_volume
from pyswarm.specs import (
    JOB_KINDS,
    ConfigSpec,
    FileReference,
    SecretSpec,
    ServiceSpec,
    base_name,
    with_container,
)


@dataclass(frozen=True, slots=True)
class Original:
    """The release that a copy runs."""

    content: RevisionContent
    files: Mapping[str, Secret | Config]
    """By id. An external one may be gone."""
    is_from_git: bool

    def is_committed(self, config: Config) -> bool:
        """Return whether the config is part of the code. A deploy's request has its name in place of its id."""
        files = self.content.sources.files if self.content.sources else ()
        names = (config.id, base_name(config.spec))
        return self.is_from_git or any(file.is_committed and file.source in names for file in files)


def read_code(view: View, factory: ObjectFactory, code: RestoredCode) -> Original:
    definition = find_definition(view, code)
    content = unpack(factory, definition.revision.content)
    earlier = [revision for revision in view.revisions(code.stack) if revision.number <= code.revision]
    origin = files_revision(earlier) or definition.revision
    content = replace(content, sources=content.sources or unpack(factory, origin.content).sources)
    files = {file.id: file for file in list_files(view, definition)} | _find_files(view, content)
    return Original(content, files, origin.trigger == "git")


def read_release(tx: Transaction, factory: ObjectFactory, release: DeployRequest, access: Access) -> Original:
    """Return what a deploy would make of its stack. Raises an error if the caller could not deploy it."""
    mark = len(tx.changes)
    access.authorize_stack(tx.view, release)
    changes.deploy(tx, factory, release)
    access.authorize(tx.view, tx.changes[mark:])
    content = replace(contents.snapshot(tx.view, release.stack), sources=release.release.sources)
    files = _find_files(tx.view, content)
    tx.undo(mark)
    return Original(content, files, release.release.trigger == "git")


def _find_files(view: View, content: RevisionContent) -> dict[str, Secret | Config]:
    files = (view.get(type(file), file.id) for file in (*content.secrets, *content.configs))
    return {file.id: file for file in files if file}


def plan_deploy(
    view: View, factory: ObjectFactory, copy: Preview, original: Original, request: CopyStackRequest
) -> tuple[DeployRequest, CopyPlan]:
    """Return the copy's deploy for the request's action."""
    assert request.code is not None, "the handler has chosen it"
    conversion, all_specs = Conversion(copy, original.content), original.content.services
    wanted = conversion.choose_services(request.only)
    if not wanted:
        raise Invalid("\n".join((f"a copy of stack {copy.of} would have no service", *conversion.left_out)))
    # A scrub runs even if its own service is not wanted.
    scrubbing = [] if request.skips_scrub else conversion.choose_scrubs()
    specs = keep_services(all_specs, wanted if request.action == "start" else {*wanted, *scrubbing})
    values = _Values(view, factory, conversion, original)
    services = [values.convert_service(conversion.convert_service(spec)) for spec in specs]
    services = [replace(spec, scrub=()) if request.skips_scrub else spec for spec in services]
    names = {spec.name for spec in specs}
    servers = [
        s for s in contents.services_of(view, copy.of) if s.spec.name in names and is_database_server(view, s)
    ]
    if request.action != "start":
        services = _hold_apps(services, [conversion.convert_name(server.spec.name) for server in servers])
    asked = request.release.release if request.release else Release()
    deploy = DeployRequest(
        stack=copy.stack,
        services=tuple(services),
        networks=tuple(conversion.networks.values()),
        volumes=tuple(conversion.volumes.values()),
        secrets=tuple(values.secrets.values()),
        configs=tuple(values.configs.values()),
        prune=True,
        release=Release(message=f"Copy of {copy.of}", timeout=asked.timeout or asked.min_wait),
    )
    stored = (v for v in (*view.stack(copy.of).members(Volume), *list_external(view, copy.of)) if v.node_id)
    return deploy, CopyPlan(
        code=request.code,
        services=tuple(map(conversion.convert_name, sorted(wanted))),
        databases=tuple(
            conversion.convert_name(s.spec.name) for s in servers if dumpable(contents_of_service(s))
        ),
        scrubbing=tuple(spec.name for spec in services if spec.scrub),
        left_out=tuple(dict.fromkeys(conversion.left_out)),
        withheld_variables=tuple(sorted(values.filter.withheld)),
        withheld_files=tuple(sorted(values.withheld_files)),
        has_data=any(mounts_volume(spec, volume) for volume in stored for spec in specs),
    )


def _hold_apps(services: Sequence[ServiceSpec], servers: Sequence[str]) -> list[ServiceSpec]:
    """Return the services as they wait for their data. A job cannot be stopped, so it is created later."""
    running = select_services(services, servers)
    present = running | {spec.name for spec in services if spec.mode.kind not in JOB_KINDS}
    return [
        replace(spec, stopped=spec.name not in running, pre_deploy=(), domains=())
        for spec in keep_services(services, present)
    ]


def _list_chosen(view: View, factory: ObjectFactory, name: str) -> list[tuple[str, str]]:
    """Return the variables that are stored under a name, without those that a removed stack has left."""
    record = view.stack(name).variables
    left = (record and record.left) or ()
    return [entry for entry in inputs_of(view, factory, name).variables.items() if entry[0] not in left]


class _Values:
    """Gives services the copy's values, and collects the secrets and configs that they need."""

    def __init__(
        self, view: View, factory: ObjectFactory, conversion: Conversion, original: Original
    ) -> None:
        self._conversion, self._original = conversion, original
        copy, files = conversion.copy, original.files.values()
        allowed = previews.record_of(view, copy.of).allowed
        holders = (shared_name(copy.of), copies_name(copy.of), copy.stack)
        given = dict(entry for name in holders for entry in _list_chosen(view, factory, name))
        self._texts = {file.id: factory.content(file).decode(errors="surrogateescape") for file in files}
        self._named = {file.id: self._texts[file.id] for file in files if permission(file) in allowed}
        self._named |= {f.id: given[base_name(f.spec)] for f in files if base_name(f.spec) in given}
        secrets = [
            self._texts[f.id].strip() for f in files if isinstance(f, Secret) and f.id not in self._named
        ]
        self.filter = ValueFilter(original.content, secrets, given, factory.unseal(copy.seed))
        self.secrets: dict[str, SecretSpec] = {}
        self.configs: dict[str, ConfigSpec] = {}
        self.withheld_files: set[str] = set()

    def convert_service(self, spec: ServiceSpec) -> ServiceSpec:
        container = spec.task.container
        secrets, configs = (
            tuple(self._convert_file(file) for file in files if file.source_id in self._texts)
            for files in (container.secrets, container.configs)
        )
        # A mounted env file is covered by one with the copy's values.
        env_files = convert_env_files(self._original.content, container.mounts, self.filter.convert_variables)
        covers = tuple(self._add_env_file(*file) for file in env_files)
        mounts = tuple(m for m in container.mounts if all(m.target != cover.target for cover in covers))
        spec = self.filter.convert_spec(with_container(spec, mounts=mounts))
        return with_container(spec, secrets=(*secrets, *covers), configs=configs)

    def _add_env_file(self, target: str, file: str, data: bytes) -> FileReference:
        name = self._conversion.convert_name(f"env-{sha256(file.encode()).hexdigest()[:8]}")
        self.secrets[name] = SecretSpec(name=name, labels=self._conversion.relabel({}), data=data)
        return FileReference(source_name=name, target=target)

    def _convert_file(self, reference: FileReference) -> FileReference:
        file, text = self._original.files[reference.source_id], self._texts[reference.source_id]
        if file.id in self._named:
            converted = text = self._named[file.id]
        elif isinstance(file, Secret) or self._original.is_committed(file):
            converted = self.filter.replace_known(text)
        else:
            converted = self.filter.convert_file(text)
        if converted is None or (isinstance(file, Secret) and converted != text):
            self.withheld_files.add(permission(file))
        name, labels = self._conversion.convert_name(base_name(file.spec)), self._conversion.relabel({})
        data = (converted or "\n").encode(errors="surrogateescape")
        if isinstance(file, Secret):
            self.secrets[name] = SecretSpec(
                name=name, labels=labels, data=data, templating=file.spec.templating
            )
        else:
            self.configs[name] = ConfigSpec(
                name=name, labels=labels, data=data, templating=file.spec.templating
            )
        return replace(reference, source_id="", source_name=name)

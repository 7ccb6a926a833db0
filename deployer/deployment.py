"""The sequence of every stack deploy: prepare, make ready (check, open the preview, generate, build),
rehearse, submit, wait."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial

from compose import deployment as requests
from compose.builds import Build, in_order
from deployer import (
    build_secrets,
    credentials,
    defaults,
    earlier_selection,
    generation,
    ownership,
    target,
    unfetched,
    variables,
)
from deployer.anonymous_volumes import with_renewal
from deployer.binds import bundles, nodes, project_files
from deployer.binds.copying import copied
from deployer.binds.replaced import replaced_bind_warnings
from deployer.builds.images import build_images, log_lines, with_built_images
from deployer.builds.kept_listings import KeptListings
from deployer.builds.node_choice import choose_build_node
from deployer.builds.platforms import platform_warnings, with_build_platforms
from deployer.builds.source_digests import combine_digests, digest_own_sources
from deployer.copies import local_values
from deployer.copies.originals import find_originals
from deployer.events import Accepted, BuildFinished, Event, Listener, Notice, if_interrupted, ignore
from deployer.fetching import complete_stack, reading_ahead
from deployer.file_modes import check_modes
from deployer.git_queries import mark_committed_configs
from deployer.loading import Stack
from deployer.notes import NoteFilter, loader_notices
from deployer.previews import conversion as previews
from deployer.rollout import Rollout, continues
from pyswarm.api import DeployRequest, DeployResponse, LocalValue, PreviewRequest, Release
from pyswarm.errors import Conflict, Disconnected, Invalid, PyswarmError, Unconfirmed
from pyswarm.identity.stack_kinds import (
    BUILDS_GET_LOGINS,
    BUILDS_IN_SANDBOX,
    IS_ALWAYS_PRUNED,
    StackKind,
    classify_stack,
)
from pyswarm.identity.stack_names import stack_filter
from pyswarm.identity.workloads import ONE_OFF, workload_of
from pyswarm.logs.bounded import BoundedLog
from pyswarm.objects import DeployStart, Reason, StackRevision
from pyswarm.operations.volumes.warnings import (
    anonymous_volume_warnings,
    reporting_left_data,
)
from pyswarm.plumbing.concurrency import run_concurrently, within
from pyswarm.remote import releases
from pyswarm.remote.resuming import outlast_outages
from pyswarm.rules.stacks.generated_values import find_placeholders, hide_values, refuse_placeholders
from pyswarm.rules.stacks.revisions import in_progress
from pyswarm.specs import ServiceSpec
from pyswarm.status.codes import Code
from pyswarm.status.notes import select_new
from pyswarm.status.risks import LEFT_DATA
from pyswarm.transport.consent import Consent
lazy from compose.plan import plan_stack
lazy from deployer import rehearsal
lazy from pyswarm.client import Client

BUILD_TIMEOUT = 3600.0
"""Seconds that a deploy's builds may take, unless its timeout is longer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    prune: bool = False
    """Remove the services, networks, secrets and configs that the project no longer defines."""
    build: bool = True
    resolve_image: str = "always"
    """When to resolve tags to digests: always, changed or never."""
    with_registry_auth: bool = False
    """Give the services the logins for their images' registries. Builds always get them."""
    logins: Mapping[str, str] | None = None
    """The X-Registry-Auth value for each registry. By default, the local user's saved logins are used."""
    binds: Mapping[str, str] = field(default_factory=dict[str, str])
    """The mode of a relative bind by its path, in place of the Compose file's: files, data, copy or node. `keep`
    and `replace` stand for its `on_conflict`."""
    release: Release = field(default_factory=Release)
    wait: bool = True
    timeout: float | None = None
    """Seconds to wait for `pre_deploy` and the rollout. By default, the wait lasts while they make progress."""
    renew_anon_volumes: bool = False
    """Replace every task, and give the new ones new anonymous volumes."""
    confirm_left_data: Callable[[Sequence[str]], object] | None = None
    """Called before anything changes with the warnings about data that would stay behind. It raises to cancel, and
    otherwise accepts them."""
    listings: KeptListings | None = None
    """For a caller that watches the project's files. Otherwise each build lists its context."""
    confirm_risks: Callable[[Sequence[Reason]], object] | None = None
    """Called before anything changes, with the other risks. It raises to cancel, and otherwise accepts them."""
    repeat_notes: bool = False
    """Also report the notes about the project that earlier deploys have shown, as `stack plan` does."""
    rehearse: bool = False
    """First run the release on a temporary copy of the stack's data, and deploy only if it works there."""


async def deploy(
    client: Client, stack: Stack, options: Options | None = None, on_event: Listener = ignore
) -> DeployResponse:
    """Deploy a stack and wait until it runs. Raises NotConverged if the rollout fails."""
    async with abandoned_on_error(client, stack.name):
        with if_interrupted(on_event, "Nothing was deployed."):
            async with reading_ahead(client, stack.name) as reader:
                prepare = partial(Deployment.prepare, reader, stack, options, on_event)
                deployment = await outlast_outages(
                    client, prepare, lambda text: on_event(Notice(text)), connected=False
                )
                await deployment.make_ready(outlasts_outages=True)
            await outlast_outages(client, deployment.rehearse, deployment.warn)
        with if_interrupted(
            on_event, f"The deploy may have begun: see `pyswarm stack history {stack.name}`."
        ):
            response = await deployment.submit()
    if deployment.options.wait:
        await deployment.wait(response)
    return response


@asynccontextmanager
async def abandoned_on_error(client: Client, stack: str) -> AsyncGenerator[None]:
    """Tell the managers if the deploy fails here, so that `deploy || rollback` does not undo the previous release."""
    try:
        yield
    except Disconnected:
        raise
    except PyswarmError:
        with suppress(PyswarmError):
            await client.abandon_deploy(stack)
        raise


@dataclass(slots=True)
class Deployment:
    """One deploy, step by step. The stack does not change before `submit`."""

    client: Client
    stack: Stack
    options: Options
    on_event: Listener
    files: project_files.ProjectFiles = field(default_factory=project_files.ProjectFiles)
    start: DeployStart | None = field(default=None, kw_only=True)
    build_log: BoundedLog = field(default_factory=BoundedLog, kw_only=True)
    build_node: str = field(default="", kw_only=True)
    running: Sequence[ServiceSpec] = field(default=(), kw_only=True, repr=False)
    """The stack's services when the deploy was prepared."""
    _digests: Mapping[str, str] | None = field(default=None, init=False, repr=False)
    """The result of `build`."""
    _own_sources: dict[str, str] = field(default_factory=dict[str, str], init=False, repr=False)
    """By built image: the digest of its sources."""
    _unbuilt_images: tuple[str, ...] = field(default=(), init=False, repr=False)
    """The images whose builds are skipped."""
    _local_values: tuple[LocalValue, ...] = field(default=(), init=False, repr=False)
    """What a copy would get from this machine."""
    _originals: tuple[str, ...] = field(default=(), init=False, repr=False)
    _own_risks: tuple[Reason, ...] | None = field(default=None, init=False, repr=False)
    """The result of `_find_own_risks`."""
    _rehearsed_images: Mapping[str, str] | None = field(default=None, init=False, repr=False)
    """The result of `rehearse`."""
    risks: Sequence[Reason] = field(default=(), init=False)
    """The risks that `check` has announced."""
    notes: Sequence[Reason] = field(default=(), kw_only=True, repr=False)
    """The lasting notes that the steps have found in the project so far."""

    @classmethod
    async def prepare(
        cls, client: Client, stack: Stack, options: Options | None = None, on_event: Listener = ignore
    ) -> Deployment:
        """Fit the stack to what the cluster runs under its name. Raises Invalid if that is another project."""
        options = options or Options()
        start = options.release.start or await client.deploy_start(stack.name)
        stack = await complete_stack(client, stack)
        await target.check_cluster(client, stack.project)
        known_notes = () if options.repeat_notes else (await client.stack_notes(stack.name)).known
        note_filter = NoteFilter(on_event, known_notes)
        on_event = note_filter.on_event
        for notice in (*loader_notices(stack.specs.warnings), *stack.notices):
            on_event(notice)
        services = await client.services([stack_filter(stack.name)])
        running = [s.spec for s in services if workload_of(s.spec) is not ONE_OFF and not s.pending_delete]
        await ownership.check(client, stack, running, on_event)
        for text in await build_secrets.stored_copy_warnings(client, stack.specs):
            on_event(Notice(text))
        options = replace(options, prune=options.prune or IS_ALWAYS_PRUNED.holds(_kind_of(stack, options)))
        deployment = cls(
            client, stack, options, on_event, start=start, running=running, notes=note_filter.found
        )
        if client.consent is None:
            deployment.client = client.with_consent(Consent(warn=deployment._report_risks))
        await deployment._fit(stack, on_event)
        if not await generation.refusal(client, deployment.stack):
            for notice in generation.notices(
                deployment.stack, [copy.volume for copy in deployment.files.copies]
            ):
                on_event(notice)
        return deployment

    async def _fit(self, loaded: Stack, on_event: Listener) -> None:
        """Set `stack` and `files` to the loaded stack's, with its defaults, binds, platforms and logins."""
        client, options, running = self.client, self.options, self.running
        stack = replace(loaded, specs=defaults.applied(loaded, running))
        if preview := stack.preview:
            stack = replace(stack, specs=await asyncio.to_thread(previews.convert, stack, preview))
            for notice in previews.notices(loaded.specs, stack.specs, preview):
                on_event(notice)
        specs, self.files = await project_files.convert(client, stack, running, options.binds, on_event)
        specs = previews.restricted(specs, stack.preview) if stack.preview else specs  # it has new volumes
        if options.build:
            specs = await with_build_platforms(client, specs)
        else:
            self._unbuilt_images = requests.request_of(specs).built_images
            specs = replace(specs, builds=())
        specs = await nodes.place(client, specs, running, on_event, stack.project)
        renewed = await client.volumes([stack_filter(stack.name)]) if options.renew_anon_volumes else None
        specs = with_renewal(specs, running, renewed)
        if specs.builds:
            await asyncio.to_thread(_refuse_unfetched, stack, specs.builds, options)
        if stack.reader is not None and stack.reader.is_local:
            sends_files = specs.builds or self.files.bundles
            if sends_files and (notice := await asyncio.to_thread(check_modes, stack)):
                on_event(notice)
        if options.with_registry_auth:
            specs = replace(
                specs, services=tuple(credentials.with_login(s, options.logins) for s in specs.services)
            )
            for text in credentials.expiry_warnings(specs.services):
                on_event(Notice(text))
        if stack.sources and stack.reader is not None and stack.reader.is_local:
            stack = replace(stack, sources=await asyncio.to_thread(mark_committed_configs, stack.sources))
        self.stack = replace(stack, specs=specs)
        if (
            stack.project and stack.sources and not options.release.git_attempt
        ):  # a commit has no local values
            await self._trace_local_values()

    async def _trace_local_values(self) -> None:
        """Find what a preview, or a second stack of a project at its first deploy, would get from this machine."""
        if preview := self.stack.preview:
            originals = {preview.of: (await variables.deployed_sources(self.client, preview.of))[1]}
        elif self.stack.reader is None or not self.stack.reader.is_local:
            return
        elif self.running:
            if any(revision.has_trimmed_sources for revision in await self.client.revisions(self.stack.name)):
                self.stack = await asyncio.to_thread(local_values.trim, self.stack)
            return
        else:
            originals = await find_originals(self.client, self.stack)
        self._originals = tuple(originals)
        if originals:
            self.stack, self._local_values = await asyncio.to_thread(
                local_values.trace, self.stack, self.files, list(originals.values())
            )

    async def plan(self, *, skips_builds: bool = False, reveal: bool = False) -> requests.Planned:
        """Return what the deploy would change. Before `build`, the plan compares the running images' sources.

        `skips_builds` plans a `submit` without `build`, which takes an image that was never built from its registry.
        Only with `reveal` does the plan have values. That raises PermissionDenied for a viewer."""
        if reveal:  # the leader decides who may see a stack's values
            await self.client.variables(self.stack.name, reveal=True)
        await self._find_own_risks()
        specs, request = self.stack.specs, replace(self.request, skips_builds=skips_builds)
        sources: Mapping[str, str] = {}
        if skips_builds:
            request = replace(request, unbuilt_images=request.unbuilt_images + request.built_images)
        elif self._digests is None and self.running:
            # An image's name may lead to a build that was rolled back, or only planned.
            images = (image.partition("@") for spec in self.running for image in spec.task.container.images)
            pins = {name: digest for name, _, digest in images if digest and name in request.built_images}
            own = {build.image: await digest_own_sources(build) for build in in_order(specs.builds)}
            specs, sources = with_built_images(specs, pins), combine_digests(specs.builds, own, pins)
        request = replace(
            request, services=specs.services, release=replace(request.release, build_sources=sources)
        )
        hides_numbers = self.stack.origin is not None and self.stack.origin.inputs.hides_numbers
        planner = partial(asyncio.to_thread, plan_stack, reveal=reveal)
        planned = await requests.planned(
            self.client, specs, self.options.prune, planner, request, hides_numbers=hides_numbers
        )
        warnings = dict.fromkeys((*planned.warnings, *await platform_warnings(self.client, self.stack.specs)))
        planned = replace(planned, warnings=tuple(warnings), refused=await self._refusal() or planned.refused)
        # A plan shows images, mounts and routes, and a generated value may be part of one.
        return planned if reveal else hide_values(planned, self.stack.generated_values)

    async def make_ready(
        self,
        *,
        on_checked: Callable[[], Awaitable[None]] | None = None,
        skips_builds: bool = False,
        outlasts_outages: bool = False,
    ) -> None:
        """Take all the steps between `prepare` and `submit`.

        `on_checked` runs after the check and before the first write, and may raise to cancel. With `outlasts_outages`,
        a step that an outage interrupts is repeated instead of failing."""
        steps: list[Callable[[], Awaitable[None]]] = [self.check]
        if on_checked is not None:
            steps.append(on_checked)
        if not self.options.release.git_attempt:  # only the leader opens a branch's preview
            steps.append(self.open_preview)
        # The builds' arguments may use the values. Otherwise nothing is stored until a rehearsal has passed.
        if not self.options.rehearse or any(find_placeholders(self.stack.specs.builds)):
            steps.append(self.generate)
        if skips_builds:
            self._unbuilt_images += self.request.built_images
        else:
            steps.append(self.build)
        for step in steps:
            if outlasts_outages:
                await outlast_outages(self.client, step, self.warn)
            else:
                await step()

    async def check(self) -> None:
        """Raise the error with which the managers would refuse the deploy."""
        if refusal := await self._refusal():
            raise Invalid(refusal)
        answer = await requests.check(self.client, self.request, self.stack.specs.external_volumes)
        # These come second, so that the dry run does not wait for the previous revision.
        risks = tuple(dict.fromkeys((*await self._find_own_risks(), *answer.risks)))
        self.risks, consent = (*answer.left_data, *risks), self.client.consent
        assert consent is not None, "`prepare` gives the client one"
        if risks and self.options.confirm_risks is not None:
            self.options.confirm_risks(risks)
            consent.record_answer(risks)
        if answer.left_data and self.options.confirm_left_data is not None:
            self.options.confirm_left_data([notice.text for notice in answer.left_data])
            consent.record_answer(answer.left_data)
        consent.announce(self.risks)

    async def _find_own_risks(self) -> tuple[Reason, ...]:
        """Return the risks that the leader cannot find, because a request does not say what its user named. From now
        on, `request` carries them."""
        if self._own_risks is None:
            selection = self.stack.selection
            difference = selection and await earlier_selection.compare(
                self.client, self.stack.name, selection
            )
            has_disabled = bool(self.stack.project and self.stack.project.disabled)
            risk = difference and difference.find_risk(prunes=self.options.prune and has_disabled)
            self._own_risks = (risk,) if risk else ()
        return self._own_risks

    async def _refusal(self) -> str:
        from_git = self.options.release.git_attempt  # such a deploy is confined to its checkout
        overreach = "" if from_git else await variables.overreach(self.client, self.stack)
        return (
            overreach
            or await generation.refusal(self.client, self.stack)
            or await variables.refusal(self.client, self.stack, from_git=bool(from_git))
        )

    async def open_preview(self) -> None:
        """If the stack is a new preview, create it, so that it owns the generated values and the builds."""
        request = self.request.preview
        if request is not None and (await self.client.open_preview(request)).stack != self.stack.name:
            raise Conflict(f"another preview took the name {self.stack.name} meanwhile: deploy again")

    async def generate(self) -> None:
        """Store the missing values of `x-pyswarm.generate`, and use them. `submit` does this if it is still needed."""
        if not generation.missing(self.stack):
            return
        if refusal := await generation.refusal(self.client, self.stack):
            raise Invalid(refusal)
        await self._fit(await generation.generate(self.client, self.stack), ignore)
        if self._digests is not None:
            self.stack = replace(self.stack, specs=with_built_images(self.stack.specs, self._digests))

    async def build(self) -> None:
        """Build the images, and pin the services to exactly these builds."""
        specs, options = self.stack.specs, self.options
        refuse_placeholders(specs.builds)
        preview, kind = self.stack.preview, _kind_of(self.stack, options)
        owner = self.stack.name if BUILDS_IN_SANDBOX.holds(kind) else ""
        limit = max(BUILD_TIMEOUT, options.timeout or 0.0)

        def on_event(event: Event) -> None:
            self.build_log.write(log_lines(event))
            if isinstance(event, BuildFinished):
                self._own_sources[event.image] = event.sources
            self.on_event(event)

        self.build_node = await choose_build_node(
            self.client, self.stack.name, specs.builds, self.on_event, like=preview.of if preview else ""
        )
        try:
            async with asyncio.timeout(limit):
                self._digests = await build_images(
                    self.client,
                    specs.builds,
                    on_event,
                    node=self.build_node,
                    logins=options.logins if BUILDS_GET_LOGINS.holds(kind) else {},
                    git_stack=owner,
                    for_deploy=True,
                    confidential=self.stack.stored_values,
                    services=specs.services,
                    listings=options.listings,
                )
        except TimeoutError:
            raise PyswarmError(
                f"the builds of stack {self.stack.name} were stopped after {limit:g} s, and nothing was deployed: "
                "allow more time with --timeout"
            ) from None
        self.stack = replace(self.stack, specs=with_built_images(specs, self._digests))

    async def rehearse(self) -> None:
        """If the options ask for it, run the built release on a copy of the stack, and pin it to the images that ran
        there. Raises NotConverged if it fails. `submit` does this if it is still needed."""
        if not self.options.rehearse or self._rehearsed_images is not None:
            return
        await self._find_own_risks()
        trial = replace(self.request, dry_run=True, skips_builds=True)
        answer = await self.client.deploy(trial)
        for revision in await self.client.revisions(self.stack.name):
            if revision.state == "pre_deploy" and answer.stack_revision is None:
                await self._wait_for_turn(revision)  # a copy would get half-migrated data
                answer = await self.client.deploy(trial)
        self._report(answer.image_warnings)
        images = {action.name: action.image for action in answer.actions if action.image}
        if cause := self._find_needless_rehearsal(answer):
            self.on_event(Notice(f"there is nothing to rehearse: {cause}", "note"))
        else:
            assert self.client.consent is not None, "`prepare` gives the client one"
            self.client.consent.announce(answer.all_risks)  # some show only once the images are known
            await bundles.upload(self.client, self.stack.name, self.files.bundles, self.on_event)
            trial = replace(trial, rehearsed_images=images)
            try:
                self.on_event(await rehearsal.rehearse(self.client, trial, self.on_event))
            except rehearsal.RehearsalFailed:
                await self.client.deploy(trial)  # if another deploy has overtaken this one, that is the cause
                raise
        self._rehearsed_images = images

    def _find_needless_rehearsal(self, planned: DeployResponse) -> str | None:
        if self.stack.preview:
            return "a preview has none of production's data"
        if not self.running:
            return f"this is the first deploy of stack {self.stack.name}"
        if planned.stack_revision or all(action.action == "unchanged" for action in planned.actions):
            return f"stack {self.stack.name} already runs this release"
        return None

    async def submit(self) -> DeployResponse:
        """Send the stack and its files to the managers, which record it as a revision in one transaction."""
        await self.rehearse()
        await self.generate()
        await self._find_own_risks()
        upload = partial(bundles.upload, self.client, self.stack.name, self.files.bundles, self.on_event)
        await outlast_outages(self.client, upload, self.warn)
        async with copied(self.client, self.stack.specs, self.files.copies, self.on_event):
            response = await self._submit_once()
        replaced = await outlast_outages(
            self.client, partial(replaced_bind_warnings, self.client, self.stack.specs.services), self.warn
        )
        self.on_event(Accepted(self.stack.name, response.actions))
        self._report(response.image_warnings)
        for text in response.plain_warnings or ():
            self.warn(text)
        if not self.options.wait:  # otherwise `wait` reports what is still left after the rollout
            self._report(response.left_data)
        for text in replaced:
            self.warn(text)
        await self._rollout.announce(self.stack.name, response)
        return replace(response, warnings=(*response.warnings, *replaced))

    def _report(self, warnings: Iterable[Reason]) -> None:
        for warning in warnings:
            unresolved = warning.find(Code.IMAGE_UNRESOLVED)
            self.on_event(
                Notice(warning.text, unresolved_image=unresolved.argument("image") if unresolved else "")
            )

    def _report_risks(self, risks: Iterable[Reason]) -> None:
        """Report the risks, except data that is left behind: `wait` reports that after the rollout."""
        self._report(risk for risk in risks if risk.code not in LEFT_DATA)

    def warn(self, text: str) -> None:
        self.on_event(Notice(text))

    async def _submit_once(self) -> DeployResponse:
        try:
            return await self._submit_in_turn()
        except Disconnected as error:
            history = await outlast_outages(
                self.client, partial(self.client.revisions, self.stack.name), self.warn
            )
            # If only the answer was lost, a second request could run the migrations again.
            if any(revision.start == self.start for revision in history):
                raise Disconnected(f"{error}. {continues(self.stack.name)}") from None
            return await self._submit_in_turn()

    async def _submit_in_turn(self) -> DeployResponse:
        """Submit the request. If a release that started earlier is in its way, wait for that release."""
        while True:
            try:
                return await self.client.deploy(self.request)
            except Unconfirmed:
                raise
            except Conflict:
                ahead = next(filter(in_progress, await self.client.revisions(self.stack.name)), None)
                if ahead is None:  # it may just have ended
                    return await self.client.deploy(self.request)
                if self.start is None or (ahead.start and self.start.precedes(ahead.start)):
                    raise
                await self._wait_for_turn(ahead)

    async def _wait_for_turn(self, ahead: StackRevision) -> None:
        self.on_event(Notice(f"waiting for revision {ahead.number}, which is in progress", "note"))
        if not await within(
            self.options.timeout or None, releases.outcome(self.client, ahead.stack, ahead.number)
        ):
            raise Conflict(
                t"stack {ahead.stack}: revision {ahead.number} is still in progress: wait for it, or cancel it with "
                t"`pyswarm stack cancel {ahead.stack}`"
            )

    async def wait(self, response: DeployResponse) -> None:
        """Wait for the `pre_deploy` commands and the rollout. Raises NotConverged if either fails."""
        has_ended = response.stack_revision is not None and response.stack_revision.state == "succeeded"
        async with (
            self.client.sharing_reads() as reader,
            run_concurrently(*([reader.volumes()] if has_ended else [])),  # no rollout will change them
            reporting_left_data(reader, self.warn, response.left_data, stack=self.stack.name),
        ):
            await self._rollout.wait(response)
            changed = [
                a.name for a in response.actions if a.kind == "service" and a.action in ("create", "update")
            ]
            revealed = await outlast_outages(
                self.client, partial(anonymous_volume_warnings, self.client, changed), self.warn
            )
            for note in select_new(revealed, (*response.known_notes, *response.notes)):
                self.warn(note.text)

    @property
    def request(self) -> DeployRequest:
        options = self.options
        release = replace(
            options.release,
            start=self.start,
            sources=self.stack.sources,
            build_log=self.build_log.text,
            build_node=self.build_node,
            build_sources=combine_digests(self.stack.specs.builds, self._own_sources, self._digests or {}),
            notes=tuple(self.notes),
            risks=self._own_risks or (),
            local_values=self._local_values,
            originals=self._originals,
        )
        if release.atomic and options.timeout:
            release = replace(release, timeout=options.timeout)
        elif options.timeout:
            release = replace(release, min_wait=options.timeout)
        request = requests.request_of(
            self.stack.specs, prune=options.prune, resolve_image=options.resolve_image
        )
        preview = self.stack.preview
        identity = preview and PreviewRequest(stack=preview.of, name=preview.name, settings=preview.settings)
        return replace(
            request,
            release=release,
            preview=identity,
            unbuilt_images=self._unbuilt_images,
            rehearsed_images=self._rehearsed_images or {},
        )

    @property
    def _rollout(self) -> Rollout:
        return Rollout(self.client, self.on_event, self.options.timeout)


def _refuse_unfetched(stack: Stack, builds: Sequence[Build], options: Options) -> None:
    if stack.project is None or stack.reader is None:
        return
    directory = stack.project.directory
    # A watching client keeps its listings so that an edit need not walk the contexts.
    if options.listings is None or unfetched.uses_lfs_or_submodules(directory):
        found = unfetched.Unfetched(directory, is_local=stack.reader.is_local)
        found.add_builds(builds)
        found.refuse()


def _kind_of(stack: Stack, options: Options) -> StackKind:
    return classify_stack(is_preview=stack.preview is not None, from_git=bool(options.release.git_attempt))

"""Builds a project's images, and pins its services to the results."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from compose.builds import Build, group_equal, in_order, merge_names
from compose.convert import StackSpecs
from deployer import credentials
from deployer.builds.kept_listings import KeptListings
from deployer.builds.output_tail import OutputTail
from deployer.builds.parallel import run_builds
from deployer.builds.prefetch import Prefetch
from deployer.builds.secret_files import explain_missing_source, locate_secrets, refuse_unfiltered_secrets
from deployer.builds.source_digests import digest_own_sources
from deployer.builds.submit import build_on, request_for
from deployer.events import (
    BuildFinished,
    BuildOutput,
    BuildProgress,
    BuildStarted,
    Event,
    Listener,
    Notice,
    Rehearsing,
    Uploading,
)
from deployer.notes import lasting_notice
from pyswarm.api import BuildEvent
from pyswarm.errors import Outage, PyswarmError, reworded
from pyswarm.images.build_lines import BuildText
from pyswarm.images.references import tagged
from pyswarm.plumbing.clock import RandomIds
from pyswarm.plumbing.concurrency import Background
from pyswarm.rules.masking import Masker
from pyswarm.specs import ServiceSpec, with_images
from pyswarm.status.note_codes import NoteCode
from pyswarm.transport.meter import TransferMeter
lazy from pyswarm.client import Client


async def build_images(
    client: Client,
    builds: Sequence[Build],
    on_event: Listener,
    *,
    node: str = "",
    logins: Mapping[str, str] | None = None,
    git_stack: str = "",
    for_deploy: bool = False,
    services: Sequence[ServiceSpec] = (),
    listings: KeptListings | None = None,
    confidential: Iterable[str] = (),
) -> Mapping[str, str]:
    """Build each image once, by default on the manager's node, and return the digests by image name.

    Builds that differ only in their names run as one, which reports its progress under the first image.
    `git_stack` is the stack whose git settings decide whether the builds run in a sandbox. With `for_deploy`, the
    images are removed once no release needs them, and the nodes that will run `services` fetch layers early.
    The builds' secrets and the `confidential` values are masked in the output.
    """
    if not builds:
        return {}
    auths = credentials.registry_auths(lambda text: on_event(Notice(text))) if logins is None else logins
    groups = {group[0].image: group for group in group_equal(builds)}
    # A batch matters only if several builds bypass the cache.
    batch = RandomIds().new_id() if sum(build.no_cache for build in builds) > 1 else ""
    digests: dict[str, str] = {}
    image_ids: dict[str, str] = {}
    prefetches = Background()
    masker = Masker((data for build in in_order(builds) for data in build.secrets.values()), confidential)

    async def run(build: Build) -> None:
        tail, text = OutputTail(), BuildText()
        images = [member.image for member in groups[build.image]]
        prefetch = Prefetch(client, services, images, node)
        missing_sources: list[str] = []

        def on_progress(event: BuildEvent) -> None:
            if event.missing_source:
                missing_sources.append(event.missing_source)
            event = _masked(event, masker)
            tail.add(event)
            lines = text.format(event)
            on_event(BuildProgress(build.image, event, lines))
            for line in lines:
                on_event(BuildOutput(build.image, line))

        def on_layers(image_id: str) -> None:
            if services:
                prefetches.start(prefetch.send(image_id))

        if len(build.platforms) > 1:
            on_event(
                lasting_notice(
                    NoteCode.BUILD_PLATFORMS_IGNORED,
                    f"services.{build.service}.build.platforms: building only for the node's own platform",
                    build=build.service,
                )
            )
        on_event(BuildStarted(build.image))
        kept = listings or KeptListings(lambda _: False)  # the digest is of the listing that is sent
        sources = await digest_own_sources(build, kept) if for_deploy else ""
        request = replace(
            request_for(build),
            stack=git_stack,
            for_deploy=for_deploy,
            pinned_images=dict(image_ids),
            batch=batch,
            secret_digests=build.secret_digests,
        )
        meter = TransferMeter(lambda amount: on_event(Uploading(amount, build.image)))
        try:
            refuse_unfiltered_secrets(build)
            built = await build_on(
                client, request, node, on_progress, auths, kept, on_layers, meter, locate_secrets(build)
            )
        except Outage:
            on_progress(BuildEvent(kind="output", text="interrupted"))
            raise  # the build is not at fault
        except PyswarmError as error:
            output = "".join(f"\n  {line}" for line in tail.lines())
            explanations = (explain_missing_source(build, source) for source in missing_sources)
            cause = masker.mask_text(". ".join((str(error), *filter(None, explanations))))
            failure = reworded(error, f"services.{build.service}.build: {cause}{output}")
            failure.error_code = "build-failed"
            raise failure from None
        digests.update(built["digests"])
        image_ids.update((name, built["id"]) for name in built["digests"])
        for image in images:
            on_event(BuildFinished(image, sources))

    try:
        await run_builds([merge_names(group) for group in groups.values()], run)
    finally:
        await prefetches.end()  # the nodes go on
    return digests


def _masked(event: BuildEvent, masker: Masker) -> BuildEvent:
    step = event.step and replace(event.step, instruction=masker.mask_text(event.step.instruction))
    return replace(event, step=step, text=masker.mask_text(event.text))


def log_lines(event: Event) -> bytes:
    """Return the event's lines in a build log, if it has any. Each names the image, because builds run concurrently."""
    if isinstance(event, Rehearsing):
        return f"{event.line}\n".encode(errors="replace")
    if not isinstance(event, BuildProgress):
        return b""
    return "".join(f"{event.image} | {line}\n" for line in event.lines).encode(errors="replace")


def with_built_images(specs: StackSpecs, digests: Mapping[str, str]) -> StackSpecs:
    """Refer to the built images by digest, because another build can take their names at any moment."""

    def pinned(image: str) -> str:
        name = tagged(image)
        return f"{name}@{digests[name]}" if name in digests else image

    def with_pins(spec: ServiceSpec) -> ServiceSpec:
        placement = replace(
            spec.task.placement, image_platforms=()
        )  # a prediction that the image now replaces
        spec = replace(spec, task=replace(spec.task, placement=placement))
        return with_images(spec, pinned)

    return replace(specs, services=tuple(map(with_pins, specs.services)))

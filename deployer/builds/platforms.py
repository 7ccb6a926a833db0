"""Predicts the platforms of the images that a deploy will build, for the decisions that come before the builds."""

from dataclasses import replace

from compose.builds import Build
from compose.convert import StackSpecs
from deployer.builds.node_choice import choose_build_node, requested_architecture
from deployer.events import ignore
from pyswarm.images.references import tagged
from pyswarm.rules.services.skipped_workers import notes_on_platforms
from pyswarm.rules.tasks.constraints import WIDER_ARCHITECTURES, normal_architecture
from pyswarm.specs import Platform, ServiceSpec
lazy from pyswarm.client import Client


async def with_build_platforms(client: Client, specs: StackSpecs) -> StackSpecs:
    """Give each built service the platforms that its image will have, if the nodes have several architectures.

    The managers replace the prediction with what they read from the built image."""
    nodes = await client.nodes() if specs.builds else ()
    architectures = {node.id: normal_architecture(node.description.platform.architecture) for node in nodes}
    if len(set(architectures.values()) - {""}) < 2:
        return specs
    native = architectures.get(await choose_build_node(client, specs.stack, specs.builds, ignore), "")
    builds = {tagged(build.image): build for build in specs.builds}

    def predicted(spec: ServiceSpec) -> ServiceSpec:
        if (build := builds.get(spec.task.container.image)) is None:
            return spec
        placement = replace(spec.task.placement, image_platforms=_platforms(build, native))
        return replace(spec, task=replace(spec.task, placement=placement))

    return replace(specs, services=tuple(map(predicted, specs.services)))


def _platforms(build: Build, native: str) -> tuple[Platform, ...]:
    architecture = requested_architecture(build) or native
    names = sorted({architecture, WIDER_ARCHITECTURES.get(architecture, architecture)})
    return tuple(Platform(os="linux", architecture=name) for name in names)


async def platform_warnings(client: Client, specs: StackSpecs) -> list[str]:
    """Return a warning for each service that the predicted platforms keep off some nodes."""
    predicted = [spec for spec in specs.services if spec.task.placement.image_platforms]
    return notes_on_platforms(await client.nodes(), predicted) if predicted else []

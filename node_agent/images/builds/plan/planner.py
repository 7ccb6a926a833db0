"""Finds the stages that a build needs, and plans them."""

from __future__ import annotations

from collections.abc import Mapping

from node_agent.images.builds.plan.steps import FromImage, ImageConfig, Plan
from pyswarm.api.node_commands import BuildImage


class Planner:
    """Plans one build. Fetch what `missing_images` returns until it returns nothing, then call `plan`."""

    def __init__(self, text: str, request: BuildImage, node_platform: str) -> None: ...

    def missing_images(self, configs: Mapping[FromImage, ImageConfig]) -> Mapping[FromImage, int]:
        """Return the base images that `configs` lacks, each with its line. Images that are only copied from or
        mounted are not among them: see `Step.origins`."""
        raise NotImplementedError

    def plan(self, configs: Mapping[FromImage, ImageConfig]) -> Plan:
        raise NotImplementedError

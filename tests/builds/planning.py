"""Plans a Dockerfile without an image store."""

from node_agent.images.builds.plan.planner import Planner
from node_agent.images.builds.plan.steps import ImageConfig, Plan
from pyswarm.api.node_commands import BuildImage

BASE = {"WorkingDir": "/base", "Env": ["PATH=/bin", "GOPATH=/go"], "Cmd": ["sh"], "Labels": None}


def plan(text: str, base: ImageConfig = BASE, **options) -> Plan:
    """Return the plan for a request with `options`, in which every image has the configuration `base`."""
    planner, configs = Planner(text, BuildImage(context="", **options), "linux/amd64"), {}
    while missing := planner.missing_images(configs):
        configs |= dict.fromkeys(missing, base)
    return planner.plan(configs)

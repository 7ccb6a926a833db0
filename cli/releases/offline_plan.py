"""`stack plan` on a machine that has no cluster configured."""

import asyncio
from dataclasses import replace

from cli import empty_cluster
from cli.app import current_app
from cli.compose_files import Sources
from cli.output.deploy import deploy_display
from cli.output.stack_outline import outline
from cli.releases import project
from deployer.deployment import Deployment, Options
from deployer.events import BindDecided, Event
from deployer.loading import Loader
from deployer.plan_report import plan_report
from pyswarm.api import PlanReport

_NEXT_STEP = "To deploy, first create a cluster: pyswarm init ssh://root@server"


def plan_offline(sources: Sources, name: str | None, options: Options, format: str) -> PlanReport:
    """Plan a deploy to an empty cluster. The text format also outlines the stack."""
    return asyncio.run(_plan(project.make_loader(sources, name), options, format))


async def _plan(loader: Loader, options: Options, format: str) -> PlanReport:
    client = empty_cluster.connect(current_app().clock)
    stack = await project.load(client, loader)
    project.show_loaded(stack, "an empty cluster (none is configured)")
    binds: dict[str, str] = {}
    async with deploy_display() as show:

        def on_event(event: Event) -> None:
            if format == "text" and isinstance(event, BindDecided):
                binds[event.path] = event.text
            else:
                show(event)

        deployment = await Deployment.prepare(client, stack, options, on_event)
    # There is no last build that the plan could be based on, and so none to warn about.
    report = await plan_report(deployment, format, unchanged=False, built=True)
    if format != "text":
        return report
    assert stack.project is not None
    parts = (report.text, outline(stack.project, deployment.stack.specs, binds), _NEXT_STEP)
    return replace(report, text="\n\n".join(filter(None, parts)))

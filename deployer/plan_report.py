"""Renders a deploy's plan for the user."""

from compose import plan as planning
from compose.short_digests import with_short_digests
from deployer.deployment import Deployment
from pyswarm.api import PlanReport
from pyswarm.errors import accept_flags
from pyswarm.rules.domains import domain_choices
from pyswarm.rules.stacks.checkpoints import describe_plan
from pyswarm.rules.stacks.generated_values import hide_values


async def plan_report(
    deployment: Deployment, format: str, *, unchanged: bool, built: bool = False, reveal: bool = False
) -> PlanReport:
    """Plan the deploy. `unchanged` lists unchanged objects too, and `built` says that the images are up to date."""
    planned, builds = await deployment.plan(reveal=reveal), deployment.stack.specs.builds
    notes = [f"warning: a deploy would be refused: {planned.refused}"] if planned.refused else []
    if builds and not built:
        images = ", ".join(sorted({build.image for build in builds}))
        notes.append(f"note: a deploy first builds {images}")
        if deployment.options.release.trigger != "git":
            notes[-1] += "; `pyswarm stack plan --build` also finds newer base images"
    notes += [f"warning: {warning}" for warning in planned.warnings]
    if planned.checkpoint and planned.checkpoint.volumes:
        notes.append(f"note: {describe_plan(planned.checkpoint)}")
    if planned.refusing_risks:
        notes.append(f"note: without a terminal, a deploy needs `{accept_flags(planned.refusing_risks)}`")
    if any(spec.domains for spec in deployment.stack.specs.services):
        running = await deployment.client.stack_notes(deployment.stack.name)
        notes += [f"note: {note}" for note in running.current if note.code in domain_choices.CODES]
    render = {"json": planning.render_json, "dot": planning.render_dot, "graph": planning.render_graph}.get(
        format
    )
    if render:
        text = render(planned.plan)
    else:
        history = await deployment.client.revisions(deployment.stack.name) if deployment.start else ()
        text = planning.render_text(with_short_digests(planned.plan, history), unchanged=unchanged)
    return PlanReport(
        stack=deployment.stack.name,
        notes=tuple(notes if reveal else hide_values(notes, deployment.stack.generated_values)),
        text=text.rstrip("\n"),
        has_changes=not planned.plan.empty,
        refused=bool(planned.refused),
        risks=planned.risks,
    )

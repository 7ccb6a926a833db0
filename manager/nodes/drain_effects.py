"""Describes what a drain does to a node's tasks and data."""

from collections.abc import Iterator

from manager.core.effects import Draft, list_names, quote_name
from manager.core.staged import Staged, list_drained
from manager.core.state import View
from manager.data.volumes.users import eligible_targets, move_group
from manager.nodes.drain_risks import reserve_place
from manager.scheduler.usage import Usage
from pyswarm.docker.human import count
from pyswarm.objects import Service, Task, Volume
from pyswarm.rules.tasks.states import age_order, is_global, live
from pyswarm.rules.volumes.data_loss import describe_left_paths, list_pinning_paths
from pyswarm.rules.volumes.held_volumes import services_needing, tasks_to_drain
from pyswarm.rules.volumes.volume_owners import display_name
from pyswarm.status.phrases import Phrase, phrase


def describe_tasks(staged: Staged) -> Iterator[Draft]:
    view = staged.view
    for node in list_drained(staged):
        usage, volumes, host = Usage.of(view.tasks()), list(view.volumes()), quote_name(node)
        tasks = sorted(filter(live, view.tasks_of_node(node.id)), key=age_order)
        leaving = tasks_to_drain(node, tasks)
        moving, waiting, ending = list[Task](), list[Task](), list[Task]()
        for task in leaving:
            service = view.get(Service, task.service_id)
            if service is None or is_global(service):
                ending.append(task)
            elif not list_pinning_paths(service, node, volumes):  # `describe_data` names those
                (waiting if reserve_place(view, usage, task) else moving).append(task)
        if moving:
            yield Draft("changes", phrase("Other nodes take over {}", describe_group(view, moving)))
        if waiting:
            yield Draft("pauses", phrase("{}, which no other node can take", describe_group(view, waiting)))
        if ending:
            text = phrase("{}: global services do not replace them elsewhere", describe_group(view, ending))
            yield Draft("pauses", text)
        if staying := [task for task in tasks if leaving and task not in leaving]:
            yield Draft("stays", phrase("{}, which a drain does not move", describe_group(view, staying)))
        yield Draft("changes", phrase("Node {} gets no new tasks until it is active again", host))


def describe_data(staged: Staged) -> Iterator[Draft]:
    """Say which data follows the tasks, and which does not."""
    view = staged.view
    for node in list_drained(staged):
        volumes, services, tasks = list(view.volumes()), list(view.services()), list(view.tasks())
        for effect in describe_left_paths(node, volumes, services, list(view.tasks_of_node(node.id))):
            yield Draft(effect.kind, effect.text)
        stored = sorted(
            (volume for volume in volumes if volume.node_id == node.id and not volume.node_path),
            key=display_name,
        )
        unused: list[Volume] = []
        for volume in stored:
            name = quote_name(volume)
            if not services_needing(volume, services, tasks):
                unused.append(volume)
            elif view.is_ready(node.id) and eligible_targets(view, move_group(view, volume)):
                yield Draft(
                    "changes",
                    phrase("Volume {} moves too, and its services pause for the last step", name),
                    volume,
                )
            else:
                yield Draft(
                    "stays", phrase("Volume {}, for which its services wait until it can move", name), volume
                )
        if unused:
            yield Draft(
                "stays",
                phrase("The volumes on {} that no service uses: {}", quote_name(node), list_names(unused)),
            )


def describe_group(view: View, tasks: list[Task]) -> Phrase:
    """Return a text such as "3 tasks of `api`, `web`"."""
    services = filter(None, (view.get(Service, task.service_id) for task in tasks))
    return phrase("{} of {}", count(len(tasks), "task"), list_names(services))

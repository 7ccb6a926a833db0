"""Decides which of a deployer's requests are part of deploying. Does no I/O.

Those are served with an operator's rights for her stacks (`Access.for_deploying`), less what
`manager.auth.irreversible` refuses. For any other request, and for every reply, she is a viewer."""

from manager.auth.command_permissions import arguments_of
from manager.auth.rbac import Access
from manager.core.state import View
from pyswarm import api
from pyswarm.api.methods import AnyMethod
from pyswarm.identity.stack_names import stack_of
from pyswarm.objects import Preview, Task, Volume

VERBS = ("image.build", "database.dump")
"""The node commands that `is_deploying` can admit."""


def is_deploying(view: View, access: Access, method: AnyMethod, request: object) -> bool:
    """Return whether the request is one that the deployer role allows: its method names that role, and it is none
    of that method's other uses."""

    def find_own(stack: str) -> Preview | None:
        preview = view.stack(stack).preview
        return preview if preview and preview.creator == access.name and not preview.is_kept else None

    def fills(stack: str) -> bool:
        return (copy := find_own(stack)) is not None and copy.is_filling

    def fills_volume(name: str) -> bool:
        return (volume := view.by_name(Volume, name)) is not None and fills(stack_of(volume))

    match request:
        case api.VariablesRequest():
            return request.for_deploy
        case api.StackKeyRequest():
            return not request.create
        case api.RollbackStackRequest():
            return request.code is None  # that is a restore
        case api.RemoveStackRequest() | api.CopyStackRequest(action="start"):
            return find_own(request.stack) is not None
        case api.CopyStackRequest(action="keep"):
            return (copy := find_own(request.stack)) is not None and copy.is_rehearsal
        case api.PlanRefreshRequest() | api.ReplacementRequest():
            return fills(request.stack)
        case api.CopyVolumesRequest():
            return all(map(fills_volume, request.scratch.values()))
        case api.DownloadRequest():
            return not request.volume or fills_volume(request.scratch)
        case api.NodeCommand(verb="database.dump"):  # her client loads it into her copy
            task = view.get(Task, str(arguments_of(request).get("task")))
            return task is not None and any(fills(copy.stack) for copy in view.stack(stack_of(task)).previews)
        case api.NodeCommand():
            return request.verb in VERBS
        case _:
            return method.user_role == "deployer"

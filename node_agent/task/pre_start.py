"""Runs a task's `pre_start` hooks: containers that must succeed, one after the other, before its own is created.

Each has its own root file system, and otherwise the task's settings. It runs under the task's id, so it writes
to the task's log, is removed when the task stops, and is found again by a restarted agent."""

from collections.abc import Callable
from dataclasses import replace

from node_agent.interfaces import ImageConfig, Launch
from node_agent.task.assigned import AssignedTask
from node_agent.task.context import NodeContext
from node_agent.task.lifecycle import StepFailed, pull_error
from node_agent.task.preparation import SHARED_MODES
from pyswarm.errors import PyswarmError
from pyswarm.images.references import registry_of
from pyswarm.objects import Task, TaskState
from pyswarm.objects.tasks import HookResult
from pyswarm.specs import ContainerSpec, PreStartHook
from pyswarm.status.codes import Code
from pyswarm.status.reasons import reason


async def pull_hook_images(context: NodeContext, task: Task) -> dict[str, ImageConfig]:
    """Make sure that the images which the task's hooks name are present, and return them by name."""
    spec = task.spec.container
    images: dict[str, ImageConfig] = {}
    for name in sorted({hook.image for hook in spec.pre_start if hook.image}):
        # The service's login must not be sent to another registry.
        auth = task.spec.registry_auth if registry_of(name) == registry_of(spec.image) else ""
        try:
            images[name] = await context.images.ensure(name, "", auth)
        except PyswarmError as error:
            raise StepFailed(pull_error(error, name)) from error
    return images


class PreStart:
    """The `pre_start` hooks of one task."""

    def __init__(
        self, context: NodeContext, assigned: AssignedTask, announce_run: Callable[[], None]
    ) -> None:
        self._context, self._assigned, self._announce_run = context, assigned, announce_run
        self._images: dict[str, ImageConfig] = {}

    async def prepare(self) -> list[str]:
        """Pull the hooks' images, and return their ids."""
        self._images = await pull_hook_images(self._context, self._assigned.task)
        return [image.id for image in self._images.values()]

    async def run(self, service: Launch) -> None:
        """Run the hooks that are due before the container `service`. Raises StepFailed at the first that fails."""
        task = self._assigned.task
        succeeded = {result.name for result in self._assigned.status.hooks if not result.error}
        for number, hook in enumerate(task.spec.container.pre_start):
            name = f"pre_start[{number}]"
            if name in succeeded or not (hook.per_replica or task.runs_pre_start):
                continue
            self._assigned.set_status(TaskState.STARTING, message=f"running {name}")
            try:
                code = await self._run_container(await self._launch(hook, service))
            except PyswarmError as error:
                result = HookResult(name=name, error=f"{name}: {error}")
            else:
                result = HookResult(
                    name=name, exit_code=code, error=f"{name} exited with code {code}" if code else ""
                )
            self._assigned.record_hook(result)
            if result.error:
                raise StepFailed(reason(Code.HOOK_FAILED, detail=result.error))

    async def _launch(self, hook: PreStartHook, service: Launch) -> Launch:
        storage = self._context.storage
        image = self._images[hook.image] if hook.image else service.image
        spec = replace(service.task.spec, container=hook_container(hook, service.task.spec.container))
        task = replace(service.task, spec=spec)
        root = await storage.mount_hook_root(task.id, await self._context.images.mount(image))
        user, home = await storage.resolve_user(task, image, root)
        return replace(service, task=task, image=image, rootfs=root, user=user, home=home)

    async def _run_container(self, launch: Launch) -> int:
        """Return the exit code. If this is interrupted, the task's own cleanup removes the container and its root."""
        runtime, task_id = self._context.runtime, self._assigned.id
        async with self._context.slots:
            await self._context.network.persist_resolvers()
            await runtime.create(launch)
            self._announce_run()
            await runtime.start(task_id)
        exit_ = await runtime.wait(task_id)
        await runtime.delete(task_id)
        await self._context.storage.remove_hook_root(task_id)
        return exit_.code


def hook_container(hook: PreStartHook, service: ContainerSpec) -> ContainerSpec:
    """Return a hook's container. It inherits every setting that is not named here, and so all restrictions."""
    return replace(
        service,
        image=hook.image or service.image,
        command=None,  # a hook has no `entrypoint` with which it could override the service's
        args=hook.command or None,
        env=(*service.env, *hook.env),
        user=hook.user or service.user,
        dir=hook.working_dir or service.dir,
        privileged=hook.privileged,
        pids_mode=_unshared(service.pids_mode),
        ipc_mode=_unshared(service.ipc_mode),
        uts_mode=_unshared(service.uts_mode),
        # No client attaches to a hook.
        tty=False,
        open_stdin=False,
        attach_first=False,
        healthcheck=None,
        pre_start=(),
        post_start=(),
        pre_stop=(),
    )


def _unshared(mode: str) -> str:
    """Return the namespace mode, or a private one if the mode joins another container."""
    return "" if mode.startswith(SHARED_MODES) else mode

"""The `tag` log option: a Go template over the fields that Docker offers its log drivers. Does no I/O."""

from collections.abc import Mapping

from pyswarm.docker import labels
from pyswarm.docker.gotemplate import Struct
from pyswarm.docker.gotemplate.executor import Allowance, Template
from pyswarm.docker.gotemplate.values import Time, Value
from pyswarm.errors import Invalid
from pyswarm.identity.container_ids import container_id, container_name
from pyswarm.objects import Task
from pyswarm.plumbing.clock import rfc3339

DEFAULT = "{{.ID}}"


def render(template: str, task: Task, hostname: str) -> str:
    """Return the tag of a task's log messages. Raises Invalid if the template fails for this task."""
    return Template(template or DEFAULT).execute(Struct(_fields(task, hostname)), Allowance())


def problem(template: str) -> str:
    """Return the error in a log tag template that would make it fail for every task (bad syntax or an unknown field),
    or "" if there is none."""
    try:
        parsed = Template(template)
    except Invalid as error:
        return str(error)
    sample = _Sample(_fields(Task(id="0" * 25), "host"))
    try:
        parsed.execute(sample, Allowance())
    except Invalid:  # other failures depend on the values, which a real task has
        if sample.unknown:
            return f"there is no field .{sample.unknown}: use one of .{', .'.join(sample)}"
    return ""


class _Sample(Struct):
    """Sample data for checking a log tag template. If the template uses a field that does not exist, the field's name
    is recorded in `unknown`."""

    unknown = ""

    def __contains__(self, name: object) -> bool:
        if not super().__contains__(name):
            self.unknown = str(name)
        return super().__contains__(name)


def _fields(task: Task, hostname: str) -> Mapping[str, Value]:
    container, driver = task.spec.container, task.spec.log_driver
    command = [*(container.command or ()), *(container.args or ())]
    image_id = task.status.image_id.removeprefix("sha256:")
    full_image_id = f"sha256:{image_id}" if image_id else ""
    return {
        "ID": task.short_id,
        "FullID": container_id(task),
        "Name": container_name(task),
        "ImageID": image_id[:12],
        "ImageFullID": full_image_id,
        "ImageName": container.image,
        "DaemonName": "docker",
        "Hostname": hostname,
        "Command": " ".join(command),
        "Config": dict(driver.options) if driver is not None else {},
        "ContainerID": container_id(task),
        "ContainerName": f"/{container_name(task)}",
        "ContainerEntrypoint": command[0] if command else "",
        "ContainerArgs": [*command[1:]],
        "ContainerImageID": full_image_id,
        "ContainerImageName": container.image,
        "ContainerCreated": Time(rfc3339(task.meta.created_at)),
        "ContainerEnv": [*container.env],
        "ContainerLabels": {**labels.of_container(task)},
        "LogPath": "",
    }

"""Writes and deploys projects with bind mounts."""

from tests.unit.stack_releases import service, specs, write


def create(directory, *names, text="text"):
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def bind(project, **volumes):
    write(project, {name: service(volumes=mounts) for name, mounts in volumes.items()})


def deploy(swarm, *arguments, code=0):
    return swarm("stack", "deploy", "-d", "-p", "shop", *map(str, arguments), code=code).output


def mounts(swarm, name="web"):
    return {mount.target: mount for mount in specs(swarm)[f"shop_{name}"].task.container.mounts}

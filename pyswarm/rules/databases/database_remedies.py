"""Decides which commands can move a database to another version, and advises them. Does no I/O.

`database upgrade` refuses by the same rules, so no advice leads to a refusal."""

from pyswarm.docker.labels import ANONYMOUS, is_compose_run
from pyswarm.identity.stack_names import stack_of
from pyswarm.identity.workloads import HAS_REVISIONS, is_project_service
from pyswarm.objects import DatabaseFiles, Reason, Service
from pyswarm.objects.anonymous_volumes import mount_at
from pyswarm.rules.data.engines import MONGODB, POSTGRESQL, version_numbers
from pyswarm.rules.data.versions import (
    Mismatch,
    find_data_directory,
    official_directory,
)
from pyswarm.specs import Mount, ServiceSpec, tag_of
from pyswarm.status.risks import RiskCode

OWN_TOOLS = "move it with the engine's own tools"
TO_CHANGE_ENGINE = "To change the engine, give it a new volume, and move the data with the engines' own tools"
_MONGODB_GOES_BACK = "The previous release opens them if featureCompatibilityVersion was never raised"


def can_pause(spec: ServiceSpec) -> bool:
    """Return whether the managers may stop the service and start it again. That would repeat a single command."""
    return HAS_REVISIONS.holds(spec) or (is_project_service(spec) and not is_compose_run(spec.labels))


def has_one_set_of_data(spec: ServiceSpec) -> bool:
    return spec.mode.kind == "replicated" and not spec.volumes_per_slot


def can_replace(mount: Mount) -> bool:
    """Return whether the mount is a bind, or of a volume whose data the managers can replace."""
    has_options = mount.volume_driver is not None and bool(mount.volume_driver.options)
    return mount.type in ("volume", "bind") and not has_options and ANONYMOUS not in mount.volume_labels


def deploy_command(spec: ServiceSpec) -> str:
    return "pyswarm compose up -d" if is_project_service(spec) else "pyswarm deploy"


def find_remedy(service: Service, problem: Reason) -> str:
    """Return what to do about the DATABASE_UNREADABLE that the service has with its spec."""
    spec, path = service.spec, problem.argument("path")
    match Mismatch(problem.argument("mismatch")):
        case Mismatch.OTHER_DIRECTORY:
            return f"Set PGDATA={path}, or change the mount's target"
        case Mismatch.OTHER_ENGINE:
            return TO_CHANGE_ENGINE
        case Mismatch.DOWNGRADE:
            if problem.argument("engine") == MONGODB.name and service.last_upgrade is None:
                return f"{_MONGODB_GOES_BACK}. {describe_way_back(service)}"
            return describe_way_back(service)
        case Mismatch.NEEDS_CONVERSION | Mismatch.SKIPS_SERIES:
            pass
    files = DatabaseFiles(engine=problem.argument("engine"), version=problem.argument("version"))
    return describe_conversion(spec, files, path, problem.argument("next_version"))


def describe_conversion(spec: ServiceSpec, files: DatabaseFiles, path: str, next_version: str = "") -> str:
    """Return how the files at a path of the container get to the image of `spec`."""
    mount = mount_at(spec.task.container.mounts, path)
    if not has_one_set_of_data(spec):
        return f"Each task has its own data: {OWN_TOOLS}"
    if not can_pause(spec) or (mount and not can_replace(mount)):
        return describe_dump_steps(spec, files)
    return _describe_upgrade(spec, next_version)


def _describe_upgrade(spec: ServiceSpec, next_version: str) -> str:
    command = f"pyswarm database upgrade {spec.name}"
    first = f"Version {next_version} must come first" if next_version else ""
    if stack_of(spec):
        where = f"run `{command}` in the project's directory"
        if first:
            return f"{first}: put that tag in the file, and {where}"
        return f"To convert the files, {where}, with the new tag in the file"
    if first:
        return f"{first}: run `{command} --image IMAGE` with an image of it"
    return f"To convert the files, run `{command} --image {tag_of(spec)}`"


def describe_way_back(service: Service) -> str:
    """Return how a service gets to an older version. `load` refuses a newer version's dump."""
    if service.last_upgrade is None:
        return "An older version needs its own files, as from a backup: see `pyswarm volume restore`"
    return (
        f"To return to {tag_of(service.last_upgrade.previous)} and the data from before the upgrade, run "
        f"`pyswarm database upgrade --revert {service.spec.name}`"
    )


def describe_dump_steps(new: ServiceSpec, files: DatabaseFiles) -> str:
    """Return the commands that move the files to the image of `new` where `database upgrade` cannot."""
    if files.engine == MONGODB.name:  # `load` refuses another version's dump
        return "Run each release in turn on the files, and raise featureCompatibilityVersion after each"
    name, image = new.name, tag_of(new)
    dump, load = f"`pyswarm database dump {name} -o FILE`", f"`pyswarm database load {name} -i FILE`"
    if not can_pause(new):
        return (
            f"With the old version running, stop its writers and run {dump}. Then run the new version with a new "
            f"volume, and {load}"
        )
    # A deploy would start the writers again, whose writes the load then replaces.
    variable = _find_directory_variable(new, files)
    options = f"--image {image} --env-add {variable}" if variable else f"--image {image}"
    risks = f"{RiskCode.DATABASE_VERSION_MISMATCH},{RiskCode.SORT_ORDER_CHANGES}"
    settings = f"{image} and {variable}, with the old mount," if variable else image
    end = (
        f"Then put {settings} in the file, and run `{deploy_command(new)}`"
        if stack_of(new)
        else "Then scale the writers up again"
    )
    return (
        f"With the old version running, run `pyswarm service scale WRITER=0` for each of its writers, {dump}, "
        f"`pyswarm service update --detach --accept {risks} {options} {name}` and {load}. {end}"
    )


def _find_directory_variable(new: ServiceSpec, files: DatabaseFiles) -> str | None:
    """Return the PGDATA that keeps the new server in the old one's directory, if its image would choose another."""
    if files.engine != POSTGRESQL.name or not files.version:
        return None
    if any(entry.startswith("PGDATA=") for entry in new.task.container.env):
        return None
    directory = find_data_directory(new.task)
    if directory is None or not directory.endswith("/docker"):
        return None
    return f"PGDATA={official_directory(version_numbers(files.version)[0])}"

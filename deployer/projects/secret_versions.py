"""Points a service at the current content of its secrets and configs. Each edit is stored under a new name."""

from collections.abc import Sequence
from dataclasses import replace

from deployer.projects.scope import Scope
from pyswarm.errors import Invalid
from pyswarm.identity.workloads import is_project_service
from pyswarm.specs import FileReference, ServiceSpec, base_name, with_container
lazy from compose.convert import StackSpecs


async def deploy_resources(scope: Scope, specs: StackSpecs, spec: ServiceSpec) -> ServiceSpec:
    """Deploy all of `specs` but the services, and return `spec` with the deployed secrets and configs."""
    response = await scope.client.deploy(scope.request(replace(specs, services=())))
    stored = (*await scope.client.secrets(scope.label), *await scope.client.configs(scope.label))
    bases = {file.id: base_name(file.spec) for file in stored}
    current = {(action.kind, bases.get(action.id)): action for action in response.actions}

    def renew(kind: str, files: Sequence[FileReference]) -> tuple[FileReference, ...]:
        return tuple(
            replace(file, source_id=new.id, source_name=new.name, target=file.target or file.source_name)
            if (new := current.get((kind, bases.get(file.source_id, file.source_name))))
            else file
            for file in files
        )

    old = spec.task.container
    return with_container(spec, secrets=renew("secret", old.secrets), configs=renew("config", old.configs))


async def reread_files(scope: Scope, spec: ServiceSpec) -> ServiceSpec:
    """Return a deployed spec with the current content of those secrets and configs that come from files."""
    project, container = scope.project, spec.task.container
    if project is None or not is_project_service(spec) or not (container.secrets or container.configs):
        return spec
    try:
        specs = scope.convert(project)
    except Invalid as error:
        scope.display.warn(f"{spec.name} keeps its stored secrets and configs: {error}")
        return spec
    # The others come from the environment of `up`, which this command may lack.
    names = {source.name for source in (*project.secrets.values(), *project.configs.values()) if source.file}
    secrets = tuple(secret for secret in specs.secrets if secret.name in names)
    configs = tuple(config for config in specs.configs if config.name in names)
    files = replace(specs, networks=(), volumes=(), secrets=secrets, configs=configs)
    return await deploy_resources(scope, files, spec)

"""A preview's inputs: its hosts, and the previews' variables and key instead of the stack's own."""

import re
from collections.abc import Collection, Mapping
from dataclasses import replace

from compose.errors import ComposeErrors, Problem
from deployer import variables
from deployer.events import Notice
from deployer.inputs import StackInputs
from deployer.loading import Stack
from deployer.previews.conversion import NAME_VARIABLE, URL_VARIABLE, origin, with_own_domains
from pyswarm.api import PreviewRequest
from pyswarm.identity.stack_names import member_key, shared_name
from pyswarm.objects import Preview, PreviewSettings
from pyswarm.rules.stacks.previews import side_host
from pyswarm.specs import ServiceSpec
lazy from pyswarm.client import Client

_HOST_VARIABLE = "PYSWARM_PREVIEW_HOST"
_UNKNOWN = PreviewSettings(domain="previews.invalid")
"""Stands in for the settings until the files have been read."""
_SERVICE_VARIABLE = re.compile(rf"((?:{_HOST_VARIABLE}|{URL_VARIABLE})_([A-Z0-9_]+))(:?[-+])?")


async def fetch_inputs(client: Client, stack: str, name: str) -> StackInputs:
    preview = await client.open_preview(
        PreviewRequest(stack=stack, name=name, settings=_UNKNOWN, dry_run=True)
    )
    shared = shared_name(stack)
    stored = {**await variables.stored(client, shared), **await variables.stored(client, preview.stack)}
    return StackInputs(stored=stored, key_owner=shared, preview=preview, has_provisional_hosts=True)


def add_stand_ins(inputs: StackInputs, text: str, *, keep_defaults: bool) -> StackInputs:
    """Until the hosts are known, give a value to the services' variables that the files' text uses without a default.

    `keep_defaults` leaves out those that have one elsewhere: it may be the domain that decides the real host."""
    if inputs.preview is None or not inputs.has_provisional_hosts:
        return inputs
    mentions = _SERVICE_VARIABLE.findall(text)
    skipped = {name for name, _, default in mentions if default and keep_defaults}
    values = _variables(inputs.preview, {})
    for name, service, default in mentions:
        if not default and name not in skipped:
            values[name] = _variables(inputs.preview, {service: side_host(inputs.preview, service)})[name]
    return replace(inputs, preview_variables=values)


async def add_hosts(client: Client, inputs: StackInputs, stack: Stack) -> StackInputs:
    """Return the inputs with the settings and hosts that the provisionally loaded stack gives its preview."""
    if (preview := inputs.preview) is None or not inputs.has_provisional_hosts:
        return inputs
    if preview.settings == _UNKNOWN:
        request = PreviewRequest(stack=preview.of, name=preview.name, settings=stack.specs.previews)
        preview = await client.open_preview(replace(request, dry_run=True))
        services = tuple(_move_routes(spec, preview.settings.domain) for spec in stack.specs.services)
        stack = replace(stack, specs=replace(stack.specs, services=services))
    routed = (spec for spec in with_own_domains(stack, preview).services if spec.domains)
    hosts = {member_key(stack.name, spec.name): spec.domains[0].host for spec in routed}
    return replace(
        inputs, preview=preview, preview_variables=_variables(preview, hosts), has_provisional_hosts=False
    )


def _move_routes(spec: ServiceSpec, domain: str) -> ServiceSpec:
    routes = (replace(route, host=route.host.replace(_UNKNOWN.domain, domain)) for route in spec.domains)
    return replace(spec, domains=tuple(routes))


async def explain_errors(client: Client, inputs: StackInputs, errors: ComposeErrors) -> ComposeErrors:
    # An unset variable is only a warning, but its empty value may have caused one of the errors.
    problems = (*errors.problems, *errors.warnings)
    missing = {variable.name for problem in problems for variable in problem.variables}
    hints = await _hints(client, inputs, missing)
    return ComposeErrors((*errors.problems, *map(Problem, hints)), errors.warnings)


async def add_notices(client: Client, inputs: StackInputs, stack: Stack) -> Stack:
    hints = await _hints(client, inputs, stack.project.blank_variables if stack.project else ())
    if (
        (preview := inputs.preview)
        and stack.specs.previews
        and _differ(stack.specs.previews, preview.settings)
    ):
        hints.append(
            f"x-pyswarm.previews differs from that of the deployed stack {preview.of}, which applies"
        )
    return replace(stack, notices=(*stack.notices, *map(Notice, hints)))


def _variables(preview: Preview, hosts: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that describe the preview. `hosts` has the first host of each service."""
    by_suffix = {"": preview.host} | {
        f"_{re.sub('[^A-Z0-9]', '_', name.upper())}": hosts[name] for name in hosts
    }
    return {
        NAME_VARIABLE: preview.name,
        **{_HOST_VARIABLE + suffix: host for suffix, host in by_suffix.items()},
        **{URL_VARIABLE + suffix: origin(preview, host) for suffix, host in by_suffix.items()},
    }


async def _hints(client: Client, inputs: StackInputs, wanted: Collection[str]) -> list[str]:
    """Return a hint if production has one of the `wanted` variables, and the preview does not."""
    if inputs.preview is None or not wanted:
        return []
    stack = inputs.preview.of
    names = sorted(set(wanted).intersection(await client.variables(stack)) - inputs.stored.keys())
    command = f"pyswarm stack env set --previews {stack} {' '.join(f'{name}=VALUE' for name in names)}"
    hint = f"previews do not get the variables of stack {stack}: give them their own with `{command}`"
    return [hint] if names else []


def _differ(written: PreviewSettings, effective: PreviewSettings) -> bool:
    """Compare all but the secrets' names, which have their stacks' prefixes."""
    one, other = (
        replace(each, basic_auth=each.basic_auth and "set", ended=()) for each in (written, effective)
    )
    return one != other

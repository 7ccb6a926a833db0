"""Loads a project as a preview of its stack, with the previews' variables and key instead of the stack's own."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from compose.errors import ComposeErrors, Problem
from deployer import variables
from deployer.decryption import load_with_keys
from deployer.events import Notice
from deployer.loading import Loader, Stack
from deployer.previews.conversion import NAME_VARIABLE, URL_VARIABLE, origin, with_own_domains
from pyswarm.api import PreviewRequest
from pyswarm.compatibility import Feature
from pyswarm.errors import Invalid
from pyswarm.objects import Preview, PreviewSettings
from pyswarm.sops.keyring import Keyring
from pyswarm.stack_names import shared_name

if TYPE_CHECKING:
    from pyswarm.client import Client

_HOST_VARIABLE = "PYSWARM_PREVIEW_HOST"
_UNKNOWN = PreviewSettings(domain="previews.invalid")
"""Stands in for the settings until the files have been read."""


async def load_preview(client: Client, loader: Loader, name: str) -> Stack:
    """Load the project as the preview `name`, which need not exist. Changes nothing.

    The files can use the preview's URLs, which depend on the files. So they are loaded until nothing new is learned."""
    stack, keyring = loader.name(), Keyring(command=f"pyswarm stack key --previews {loader.name()}")
    preview = await _look_up(client, PreviewRequest(stack=stack, name=name, settings=_UNKNOWN))
    stored = {
        **await variables.stored(client, shared_name(stack)),
        **await variables.stored(client, preview.stack),
    }

    async def load(hosts: Mapping[str, str]) -> Stack:
        own_loader = loader.of_preview(preview.stack, _variables(preview, hosts), keyring)
        try:
            return await load_with_keys(client, shared_name(stack), keyring, partial(own_loader.load, stored))
        except ComposeErrors as errors:
            hints = await _hints(client, stack, stored, re.findall(r"\w+", str(errors)))
            raise ComposeErrors((*errors.problems, *map(Problem, hints)), errors.warnings) from None

    loaded = await load({})
    if preview.settings == _UNKNOWN:
        preview = await _look_up(
            client, PreviewRequest(stack=stack, name=name, settings=loaded.specs.previews)
        )
    routed = (spec for spec in with_own_domains(loaded, preview).services if spec.domains)
    loaded = await load(
        {spec.name.removeprefix(f"{preview.stack}_"): spec.domains[0].host for spec in routed}
    )
    assert loaded.project is not None
    hints = await _hints(client, stack, stored, loaded.project.blank_variables)
    if loaded.specs.previews and _differ(loaded.specs.previews, preview.settings):
        hints.append(f"x-pyswarm.previews differs from that of the deployed stack {stack}, which applies")
    return replace(loaded, preview=preview, notices=(*loaded.notices, *map(Notice, hints)))


async def _look_up(client: Client, request: PreviewRequest) -> Preview:
    try:
        return await client.open_preview(replace(request, dry_run=True))
    except Feature.PREVIEW_METHODS.refusal:
        raise Invalid("previews need pyswarm 0.6.0 on the managers: run `pyswarm upgrade` first") from None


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


async def _hints(client: Client, stack: str, stored: Mapping[str, str], wanted: Collection[str]) -> list[str]:
    """Return a hint if production has one of the `wanted` variables, and the preview does not."""
    names = sorted(set(wanted).intersection(await client.variables(stack)) - stored.keys()) if wanted else []
    return [
        f"previews do not get the variables of stack {stack} ({', '.join(names)}): give them their own with "
        f"`pyswarm stack env set --previews {stack} {name}=VALUE`"
        for name in names[:1]
    ]


def _differ(written: PreviewSettings, effective: PreviewSettings) -> bool:
    """Compare all but the secrets' names, which have their stacks' prefixes."""
    one, other = (replace(each, basic_auth=each.basic_auth and "set") for each in (written, effective))
    return one != other

"""Removes a project: the work of `down`."""

from deployer.projects.apply import apply
from deployer.projects.hooks import raise_hook_failures
from deployer.projects.observed import Resources
from deployer.projects.options import DownOptions
from deployer.projects.plan.down import plan_clean_up, plan_down
from deployer.projects.scope import Scope


async def take_down(scope: Scope, options: DownOptions) -> None:
    """Remove the services, and then what they have used. Raises HookFailed at the end if a `pre_stop` hook failed."""
    before = scope.observed
    outcome = await apply(scope, plan_down(before, options))
    await apply(scope, plan_clean_up(before, await _read_removable(scope, options), options))
    raise_hook_failures(outcome.hook_failures)


async def _read_removable(scope: Scope, options: DownOptions) -> Resources:
    if options.names:  # the other services may need everything
        return Resources()
    client = scope.client
    return Resources(
        networks=await client.networks(scope.label),
        secrets=await client.secrets(scope.label),
        configs=await client.configs(scope.label),
        volumes=await client.volumes() if options.volumes else (),
    )

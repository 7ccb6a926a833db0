"""The table of effects, which words a staged change as a plan: what goes, stays, pauses and changes.

A row reads what happens from the transaction, whichever request has staged it. Its texts name no command or flag,
because every client shows them as they are."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from manager.auth.readers import Reader
from manager.core.effects import Draft
from manager.core.staged import Staged
from manager.data.risks import effects as volumes
from manager.domains import effects as domains
from manager.nodes import drain_effects
from manager.nodes import effects as nodes
from manager.notifications import effects as notifications
from manager.releases import effects as releases
from manager.services import effects as services
from manager.stacks import effects as stacks
from manager.users import effects as users
from pyswarm.next_steps import steps_of, with_steps

ROWS: Sequence[Callable[[Staged], Iterable[Draft]]] = (
    releases.describe_cancellations,
    stacks.describe_previews,
    services.describe_removals,
    services.describe_updates,
    domains.describe_removed_routes,
    domains.describe_renewals,
    volumes.describe_deletions,
    volumes.describe_kept_data,
    volumes.describe_discarded_data,
    volumes.describe_transfers,
    volumes.describe_new_homes,
    stacks.describe_removed_members,
    stacks.describe_history,
    stacks.describe_leftovers,
    stacks.describe_variables,
    releases.describe_disconnections,
    drain_effects.describe_tasks,
    drain_effects.describe_data,
    nodes.describe_availability,
    nodes.describe_reboots,
    nodes.describe_roles,
    nodes.describe_removals,
    nodes.describe_join_tokens,
    users.describe_users,
    notifications.describe_removals,
)


def find(staged: Staged) -> list[Draft]:
    """Return the effects as the transaction's user reads them."""
    sees = staged.tx.sees
    reader = Reader(staged.view, sees)
    return [
        replace(draft, text=with_steps(reader.render(draft.text), steps_of(draft.text)))
        for row in ROWS
        for draft in row(staged)
        if draft.sized is None or sees(draft.sized)
    ]

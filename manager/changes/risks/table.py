"""The table of risks, which every change by a user passes.

A row yields reasons, and must return quickly for a change that does not concern it. It may name any object: see
`manager.names`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from manager.changes.risks import (
    arriving_databases,
    closed_ports,
    database_versions,
    drains,
    hidden_data,
    images,
    nodes,
    openings,
    passwords,
    project_data,
    protection,
    reboots,
    service_data,
    services,
    sign_in,
    sort_order,
    users,
    volumes,
)
from manager.changes.risks.staged import Staged
from manager.names import Names
from pyswarm.api import DeployResponse
from pyswarm.objects import Reason
from pyswarm.status.risks import (
    ADDED_WRITERS,
    LEFT_DATA,
    OPENINGS,
    RiskCode,
)

ROWS: Sequence[Callable[[Staged], Iterable[Reason]]] = (
    database_versions.find_unreadable_databases,
    arriving_databases.find_unreadable_arrivals,
    sort_order.find_changed_c_libraries,
    service_data.find_discarded_data,
    service_data.find_foreign_volumes,
    services.find_left_data,
    project_data.find_left_databases,
    hidden_data.find_hidden_data,
    services.find_added_writers,
    openings.find_shown,
    openings.find_kept_guards,
    openings.find_database_ports,
    openings.find_ignored_traefik_guards,
    closed_ports.find_closed_ports,
    sign_in.find_broken_sign_ins,
    volumes.find_stopped_runs,
    volumes.find_empty_starts,
    volumes.find_needless_failovers,
    volumes.find_members_without_replica,
    volumes.find_cut_off_writers,
    volumes.find_other_services_data,
    volumes.find_unrestored_members,
    volumes.find_split_groups,
    passwords.find_replaced_passwords,
    passwords.find_outdated_data,
    protection.find_ended_replicas,
    protection.find_reduced_volume_backups,
    protection.find_reduced_cluster_backups,
    drains.find_last_drain,
    drains.find_stranded_services,
    drains.find_full_targets,
    drains.find_fragile_quorum,
    images.find_last_copies,
    nodes.find_removed_images,
    nodes.find_removed_data,
    nodes.find_overlapping_runs,
    reboots.find_repeated_reboots,
    reboots.find_paused_services,
    reboots.find_stopped_runs,
    reboots.find_fenced_volumes,
    users.find_ended_credentials,
    users.find_ended_deploys,
    users.find_continued_deploys,
    users.find_known_secrets,
)


def find(staged: Staged) -> tuple[Reason, ...]:
    """Return the risks as the transaction's user reads them, since she accepts each by the id of that form."""
    names = Names(staged.view, staged.tx.sees)
    risks = [risk for row in ROWS for risk in row(staged)]
    # The warning about a second writer calls sharing fine for uploads, which is wrong between two stacks.
    foreign = {risk.argument("volume") for risk in risks if risk.code == RiskCode.FOREIGN_VOLUME_WRITTEN}
    kept = (risk for risk in risks if not (risk.code in ADDED_WRITERS and risk.argument("volume") in foreign))
    return tuple(dict.fromkeys(map(names.in_reason, kept)))


def add_to_response(
    staged: Staged, response: DeployResponse, reported: Iterable[Reason] = ()
) -> DeployResponse:
    """Add the risks to a stack's response, with those that its client has `reported`. Call this while the whole change
    is staged."""
    risks = (*reported, *find(staged))
    return replace(
        response,
        left_data=tuple(risk for risk in risks if risk.code in LEFT_DATA),
        added_writers=tuple(risk for risk in risks if risk.code in ADDED_WRITERS),
        openings=tuple(risk for risk in risks if risk.code in OPENINGS),
        other_risks=tuple(risk for risk in risks if risk.code not in LEFT_DATA | ADDED_WRITERS | OPENINGS),
    )

"""The table of risks, which every change by a user passes.

A row yields reasons, and must return quickly for a change that does not concern it. It may name any object with
`mention`."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from manager.auth.readers import Reader
from manager.core.staged import Staged
from manager.data.replacements import refreshes
from manager.data.risks import (
    arrival_risks,
    data_risks,
    foreign_data,
    login_risks,
    mount_risks,
    operation_risks,
    password_risks,
    project_risks,
    protection_risks,
    restore_risks,
    version_risks,
    writer_risks,
)
from manager.domains import openings
from manager.domains import risks as domain_risks
from manager.images import risks as image_risks
from manager.nodes import drain_risks, reboot_risks, removal_risks
from manager.secrets import left_variables, original_values
from manager.users import risks as user_risks
from pyswarm.api import DeployResponse
from pyswarm.objects import Reason
from pyswarm.status.codes import Code
from pyswarm.status.risks import (
    ADDED_WRITERS,
    LEFT_DATA,
    OPENINGS,
    RiskCode,
)

ROWS: Sequence[Callable[[Staged], Iterable[Reason]]] = (
    version_risks.find_unreadable_databases,
    arrival_risks.find_unreadable_arrivals,
    version_risks.find_changed_c_libraries,
    data_risks.find_discarded_databases,
    foreign_data.find_foreign_data,
    mount_risks.find_left_data,
    project_risks.find_left_databases,
    data_risks.find_hidden_data,
    writer_risks.find_added_writers,
    openings.find_opened,
    openings.find_kept_guards,
    openings.find_database_ports,
    openings.find_ignored_traefik_guards,
    domain_risks.find_closed_ports,
    domain_risks.find_broken_sign_ins,
    operation_risks.find_stopped_runs,
    operation_risks.find_empty_starts,
    operation_risks.find_needless_failovers,
    operation_risks.find_members_without_replica,
    operation_risks.find_cut_off_writers,
    operation_risks.find_other_services_data,
    operation_risks.find_unrestored_members,
    operation_risks.find_split_groups,
    restore_risks.find_restore_risks,
    restore_risks.find_lost_writes,
    refreshes.find_refreshed_stacks,
    refreshes.find_closed_stacks,
    login_risks.find_changed_passwords,
    password_risks.find_outdated_data,
    left_variables.find_inherited,
    original_values.find_in_copy,
    protection_risks.find_ended_replicas,
    protection_risks.find_reduced_volume_backups,
    protection_risks.find_reduced_cluster_backups,
    drain_risks.find_last_drain,
    drain_risks.find_stranded_services,
    drain_risks.find_full_targets,
    drain_risks.find_fragile_quorum,
    image_risks.find_last_copies,
    removal_risks.find_removed_images,
    removal_risks.find_removed_data,
    removal_risks.find_overlapping_runs,
    reboot_risks.find_repeated_reboots,
    reboot_risks.find_paused_services,
    reboot_risks.find_stopped_runs,
    reboot_risks.find_fenced_volumes,
    user_risks.find_last_admin,
    user_risks.find_ended_credentials,
    user_risks.find_ended_deploys,
    user_risks.find_continued_deploys,
    user_risks.find_known_secrets,
)


def find(staged: Staged) -> tuple[Reason, ...]:
    """Return the risks as the transaction's user reads them, since she accepts each by the id of that form."""
    reader = Reader(staged.view, staged.tx.sees)
    risks = [risk for row in ROWS for risk in row(staged)]
    # The warning about a second writer calls sharing fine for uploads, which is wrong between two stacks.
    foreign = {risk.argument("volume") for risk in risks if risk.code == RiskCode.FOREIGN_VOLUME_WRITTEN}
    sharing = (Code.SECOND_WRITER, Code.NEW_SHARED_VOLUME)
    kept = (risk for risk in risks if not (risk.code in sharing and risk.argument("volume") in foreign))
    return tuple(dict.fromkeys(map(reader.render, kept)))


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

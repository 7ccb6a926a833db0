"""Assigns tests to `make test`, `make test-long` and `make test-extended`."""

import pytest

CORE = (
    "e2e/test_journey.py",
    "e2e/test_command_line.py",
    "e2e/test_container_fields.py",
    "e2e/test_secrets.py",
    "integration/test_privileges.py",
    "integration/test_runtime.py",
)
"""These get the marker `core`. They may use only the packages of `install-deps.sh --test`, and download nothing."""

LONG = (
    "sim/dns/test_dns_histories.py",
    "sim/releases/test_release_histories.py",
    "unit/access/test_canary.py",
    "unit/access/test_marked_values.py",
    "unit/cli/compose/test_compose_containers.py",
    "unit/cli/compose/test_compose_lifecycle.py",
    "unit/cli/compose/test_compose_scope.py",
    "unit/cli/machine/test_fetching.py",
    "unit/cli/migration/test_migration.py",
    "unit/cli/releases/test_data_risks.py",
    "unit/cli/releases/test_generated_values.py",
    "unit/cli/releases/test_previews.py",
    "unit/cli/releases/test_volume_writers.py",
    "unit/cli/test_project.py",
    "unit/cli/test_unfinished_work.py",
    "unit/deployer/binds/test_bind_decisions.py",
    "unit/deployer/test_deploy_watch.py",
    "unit/deployer/test_failure_screens.py",
    "unit/deployer/test_lasting_notes.py",
    "unit/deployer/test_outside_changes.py",
    "unit/deployer/test_stack_rollback.py",
    "unit/deployer/test_steps.py",
    "unit/deployer/test_success_screens.py",
    "unit/manager/auth/test_authors.py",
    "unit/manager/users/test_sso.py",
    "unit/manager/releases/git/test_branch_previews.py",
    "unit/manager/releases/git/test_commit_rights.py",
    "unit/manager/releases/git/test_git_data_risks.py",
    "unit/manager/releases/git/test_git_deploys.py",
    "unit/manager/releases/git/test_git_images.py",
    "unit/manager/releases/git/test_git_warnings.py",
    "unit/manager/notifications/test_notifications.py",
    "unit/manager/releases/test_auto_update.py",
    "unit/manager/releases/test_autoscaled_services.py",
    "unit/manager/releases/test_order_and_scope.py",
    "unit/manager/releases/test_rollback_rule.py",
    "unit/manager/releases/test_stack_history.py",
    "unit/manager/domains/test_domain_handover.py",
    "unit/manager/test_request_cost.py",
    "unit/pyswarm/contexts/test_ssh.py",
    "unit/pyswarm/status/test_reasons.py",
    "unit/test_parts.py",
    "unit/test_refusals.py",
    "unit/test_risks.py",
    "unit/test_undeserved_refusals.py",
)
"""These get the marker `long`. They need no root, but have too many variants for `make test`."""

GUEST = "machines/test_one_node.py"
"""The only module with a virtual machine that `make test-extended` runs."""


def parameters(values, *, extended):
    """Return the values as test parameters. Those in `extended` run in `make test-extended` instead of CI."""
    assert set(extended) <= set(values)
    return [pytest.param(value, marks=pytest.mark.extended if value in extended else ()) for value in values]

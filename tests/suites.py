"""Assigns tests to `make test` and `make test-extended`, and lists the order in which modules start."""

import pytest

CORE = (
    "e2e/test_journey.py",
    "e2e/test_command_line.py",
    "e2e/test_compose_up.py",
    "e2e/test_container_fields.py",
    "e2e/test_secrets.py",
    "integration/test_privileges.py",
    "integration/test_runtime.py",
    "integration/test_store_contract.py",
)
"""These get the marker `core`. They may use only the packages of `install-deps.sh --test`, and download nothing."""

LONGEST_FIRST = (
    "sim/test_histories.py",
    "e2e/test_managers.py",
    "e2e/test_machines.py",
    "e2e/test_ui.py",
    "e2e/test_week.py",
    "compose/test_compose_differential.py",
    "e2e/test_trust.py",
    "e2e/test_soak.py",
    "e2e/test_clients.py",
    "e2e/test_systemd.py",
    "e2e/test_ingress.py",
    "e2e/test_across_nat.py",
    "e2e/test_volumes.py",
    "e2e/test_gitops.py",
    "e2e/test_ssh.py",
    "e2e/test_delivery.py",
    "e2e/test_examples.py",
    "e2e/test_demo.py",
    "e2e/test_volume_postgres.py",
    *CORE,
)
"""These start first, so that no worker begins a long module while the others are finishing. The rest follow by path."""


def parameters(values, *, extended):
    """Return the values as test parameters. Those in `extended` run in `make test-extended` instead of CI."""
    assert set(extended) <= set(values)
    return [pytest.param(value, marks=pytest.mark.extended if value in extended else ()) for value in values]

"""Assigns tests to `make test` and `make test-extended`."""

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


def parameters(values, *, extended):
    """Return the values as test parameters. Those in `extended` run in `make test-extended` instead of CI."""
    assert set(extended) <= set(values)
    return [pytest.param(value, marks=pytest.mark.extended if value in extended else ()) for value in values]

"""`pytest tests/golden --rewrite` stores the actual output as the expected output; review the diff."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--rewrite", action="store_true", help="write the scenarios' output as expected")

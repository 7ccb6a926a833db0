"""The benchmarks are not run by the tests, so check that their imports still match the product's code."""

import ast
import pkgutil
from pathlib import Path

import pytest

BENCHMARKS = sorted((Path(__file__).parents[2] / "benchmarks").glob("*.py"))
PACKAGES = (
    "cli",
    "compose",
    "deployer",
    "engine_api",
    "manager",
    "node_admin",
    "node_agent",
    "pyswarm",
    "web",
)


@pytest.mark.parametrize("script", BENCHMARKS, ids=lambda script: script.name)
def test_a_benchmark_imports_only_names_that_exist(script: Path) -> None:
    for node in ast.walk(ast.parse(script.read_text())):
        if isinstance(node, ast.ImportFrom) and node.module and node.module.partition(".")[0] in PACKAGES:
            for imported in node.names:
                pkgutil.resolve_name(f"{node.module}.{imported.name}")

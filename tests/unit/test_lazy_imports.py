"""Every lazy import names something that exists. Otherwise the mistake would show only when its line runs."""

import ast
import tomllib
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]


def lazy_imports() -> Iterator[tuple[Path, ast.Import | ast.ImportFrom]]:
    packages = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pyright"]["include"]
    for path in (path for package in packages for path in (ROOT / package).rglob("*.py")):
        if "\nlazy " in (source := path.read_text()):
            for statement in ast.parse(source).body:
                if isinstance(statement, ast.Import | ast.ImportFrom) and statement.is_lazy:
                    yield path, statement


def test_every_lazy_import_can_be_resolved() -> None:
    imports = list(lazy_imports())
    assert imports
    for path, statement in imports:
        statement.is_lazy = False
        exec(compile(ast.Module([statement], []), path, "exec"), {})

"""Every library that the source imports is a declared dependency, not only a dependency of one."""

import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import grimp
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

PROJECT = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())


def test_every_imported_library_is_declared() -> None:
    own_packages = PROJECT["tool"]["pyright"]["include"]
    graph = grimp.build_graph(
        *own_packages, include_external_packages=True, exclude_type_checking_imports=True, cache_dir=None
    )
    imported = {module.partition(".")[0] for module in graph.modules}
    libraries = imported - set(own_packages) - sys.stdlib_module_names

    declared = {canonicalize_name(Requirement(line).name) for line in PROJECT["project"]["dependencies"]}
    provided = {
        package
        for package, distributions in packages_distributions().items()
        if any(canonicalize_name(name) in declared for name in distributions)
    }
    undeclared = {name: graph.find_modules_that_directly_import(name) for name in libraries - provided}
    assert not undeclared, "add these to the dependencies in pyproject.toml"

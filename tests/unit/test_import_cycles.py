"""No module imports itself through other modules, not even inside a function or for type checking.

`lint-imports` checks the layers between packages; this checks the modules within them."""

import tomllib
from pathlib import Path

import grimp
import networkx


def test_there_are_no_import_cycles():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())
    imports = grimp.build_graph(*project["tool"]["pyright"]["include"], cache_dir=None)
    graph = networkx.DiGraph(
        (module, imported)
        for module in imports.modules
        for imported in imports.find_modules_directly_imported_by(module)
    )
    assert graph.has_edge("pyswarm.objects.services", "pyswarm.specs")
    assert [sorted(each) for each in networkx.strongly_connected_components(graph) if len(each) > 1] == []

"""The import rule for the web UI's scripts, which import-linter does not read."""

import re

import networkx

from web.assets import STATIC_DIR

IMPORT = re.compile(r"""\b(?:from|import)[\s(]*["'`](?:\.|/static)/([\w.-]+\.js)["'`]""")
"""An import, a re-export or a lazy `import()` that names its script. The router's computed ones do not count."""


def test_the_scripts_import_each_other_without_a_circle() -> None:
    imports = {script.name: IMPORT.findall(script.read_text()) for script in STATIC_DIR.glob("*.js")}
    assert {"router.js", "signin.js"} <= set(imports["main.js"]), "the pattern misses plain or lazy imports"
    assert next(networkx.simple_cycles(networkx.DiGraph(imports)), None) is None

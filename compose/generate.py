"""Reads the top-level `x-pyswarm.generate`, which names the variables whose values the cluster makes."""

from typing import NamedTuple

from compose import model
from compose.errors import Report
from compose.tree import Node, below, mapping, sequence
from pyswarm.rules.stacks.generated_values import ALPHABETS, DEFAULT_LENGTH, MAX_VARIABLES

_PATH = "x-pyswarm.generate"


class Recipe(NamedTuple):
    length: int
    alphabet: str


def read_recipes(document: Node, report: Report) -> dict[str, Recipe]:
    """Return a file's recipes by variable. They are read before interpolation, which depends on them."""
    node = below(document, "x-pyswarm", "generate")
    if node is None or node.value is None:
        return {}
    if len(sequence(node)) > MAX_VARIABLES:
        report.error(f"cannot generate more than {MAX_VARIABLES} variables", _PATH, node.pos)
        return {}
    recipes: dict[str, Recipe] = {}
    entries = sequence(model.PyswarmProject.shape.fields["generate"].read(node, _PATH, report))
    for index, entry in enumerate(entries):
        keys = {key: child.value for key, child in mapping(entry).items()}
        name, length = keys.get("name"), keys.get("length", DEFAULT_LENGTH)
        if not isinstance(name, str) or not isinstance(length, int):
            continue  # already reported
        recipe, path = Recipe(length, str(keys.get("alphabet", ALPHABETS[0]))), f"{_PATH}[{index}]"
        if not (name.isascii() and name.isidentifier() and len(name) <= 255):
            report.error("write only the variable's name: letters, digits and _", path, entry.pos)
        elif name in ("PWD", "HOME") or name.startswith("COMPOSE_"):
            report.error(f"{name} controls how the project is loaded: choose another name", path, entry.pos)
        elif recipes.setdefault(name, recipe) != recipe:
            report.error(f"{name} is listed twice with different settings: remove one", path, entry.pos)
    return recipes

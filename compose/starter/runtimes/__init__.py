"""The kinds of project that pyswarm knows, with a module of rows for each language."""

from compose.starter.runtimes.go import GO
from compose.starter.runtimes.node import NODE
from compose.starter.runtimes.others import ELIXIR, RUBY, STATIC, UNKNOWN
from compose.starter.runtimes.python import PYTHON

RUNTIMES = (RUBY, ELIXIR, PYTHON, GO, NODE, STATIC, UNKNOWN)
"""Node.js follows the other languages, because their projects often have a package.json for their assets."""

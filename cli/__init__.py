"""The command-line interface, with one module per command group. Expensive imports are lazy."""

import pyswarm as pyswarm  # Makes the old names of modules importable: see `pyswarm.moved`.

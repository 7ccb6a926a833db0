"""The node agent: runs assigned tasks as OCI containers and reports their status."""

import pyswarm as pyswarm  # Makes the old names of modules importable: see `pyswarm.moved`.

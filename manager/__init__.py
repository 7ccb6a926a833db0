"""The manager node: the Raft-backed store, the reconcilers and the APIs."""

import pyswarm as pyswarm  # Daemons of an earlier release start `manager.rest.main`: see `pyswarm.moved`.

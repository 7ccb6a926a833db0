"""The manager node: the Raft-backed store, the reconcilers and the APIs."""

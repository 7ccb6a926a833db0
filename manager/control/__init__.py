"""The control API, which the leader serves: validating, applying and answering requests."""

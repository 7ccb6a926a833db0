"""The commands to a node's agent, by what they are about; `pyswarm.api.node_commands` says what each takes and
answers."""

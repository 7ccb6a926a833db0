"""The agent's session with a manager. `lifecycle` opens and ends sessions; the other modules are its parts."""

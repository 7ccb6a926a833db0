"""The managers' side of the agent protocol: sessions, assignments, and streams over each agent's connection."""

"""Moves Swarm stacks and Compose projects from Docker to pyswarm on the same machines.

`inventory` reads Docker, `planner` turns that into a `plan`, and `cutover` carries the plan out or reverses it."""

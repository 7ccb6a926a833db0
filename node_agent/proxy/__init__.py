"""The node's HTTP proxy: an HAProxy that serves the cluster's domains and outlives the agent.

`layout`, `rules`, `config`, `commands` and `traffic` are pure. `haproxy` runs the process, `driver` changes it, and
`service` is the agent's interface to it."""

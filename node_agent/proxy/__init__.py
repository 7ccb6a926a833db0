"""The node's HTTP reverse proxy (ingress), with TLS termination: an HAProxy that serves the cluster's domains and
keeps running while the agent restarts.

`layout`, `rules`, `config`, `commands` and `traffic` are pure. `haproxy` runs the process, `driver` changes it, and
`service` is the agent's interface to it."""

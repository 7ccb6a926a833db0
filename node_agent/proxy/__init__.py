"""The node's HTTP reverse proxy (ingress), with TLS termination: an HAProxy that serves the cluster's domains and
keeps running while the agent restarts.

The managers send a `ProxyTable` of routes, tasks and certificates. `service` receives it, and `driver` applies it to
the process that `haproxy` runs. The other modules are pure: `layout` assigns routes and tasks to HAProxy's backends and
servers, `config` and `rules` render that as files, `commands` as runtime API commands, and `traffic` adds up
counters."""

"""The node's HTTP reverse proxy (ingress), with TLS termination and host-based and path-based routing: an HAProxy that
serves the cluster's domains and keeps running while the agent restarts.

The managers send a `ProxyTable` of routes, tasks and certificates. The module `service` receives the table,
`driver` applies it to HAProxy, and `haproxy` runs the HAProxy process. The other modules do no I/O:

- `layout` assigns routes and tasks to HAProxy's backends and servers.
- `config` and `rules` render a layout as configuration files.
- `relay` and `attempts` supply the parts of the configuration that deliver a `POST` at most once. Start with the
  diagram in `relay`.
- `balancer` supplies the rules and maps that choose a request's task.
- `trailers` keeps forged trailers from services with `sign_in`, with a workaround for HAProxy before 3.2.
- `gate` admits signed-in visitors, and `streams` ends their open requests with their sessions.
- `passthrough` sends the web UI's TLS from a worker to the managers.
- `commands` renders a change of layout as runtime API commands.
- `traffic` adds up HAProxy's counters.
"""

"""The flags that keep a script's `init` apart from other tests' clusters."""

from tests.e2e.cluster import Cluster


def init_flags(cluster: Cluster) -> str:
    options = cluster.options
    return (
        f"--advertise-addr {options.advertise_addr} --listen-addr {options.listen_addr} "
        f"--api-port {options.ports.api} --etcd-client-port {options.ports.etcd_client} "
        f"--etcd-peer-port {options.ports.etcd_peer} --data-path-port {options.data_path_port} "
        f"--cgroup-parent {options.cgroup_parent} --link-prefix {options.link_prefix}"
    )

"""JSON for networks and the services attached to them."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from engine_api.structs.fields import (
    as_bool,
    as_labels,
    as_object,
    as_structs,
    as_text,
    go_struct,
    moment,
    read,
    refuse,
    strings,
    written,
)
from pyswarm.docker.gotemplate import Struct
from pyswarm.objects import (
    Endpoint,
    Network,
    Node,
    Service,
    Task,
)
from pyswarm.specs import (
    Driver,
    IpamPool,
    NetworkSpec,
)

_NETWORK = (("internal", "Internal"), ("attachable", "Attachable"), ("ingress", "Ingress"))
_POOL = (
    ("subnet", "Subnet"),
    ("ip_range", "IPRange"),
    ("gateway", "Gateway"),
    ("aux_addresses", "AuxiliaryAddresses"),
)
_NO_TEMPLATES = "specify the settings on each network"
VXLAN_OPTION = "com.docker.network.driver.overlay.vxlanid_list"


def network(obj: Network, services: Mapping[str, Struct] | None = None) -> Struct:
    """Convert a network to the response of `GET /networks/{id}`. `services` are the attached services
    (`?verbose=true`)."""
    spec = obj.spec
    pools = [go_struct("network.IPAMConfig", {}, written(pool, _POOL)) for pool in _pools(obj)]
    options = strings(spec.driver.options)
    if obj.vni and spec.driver.name != "bridge":
        options[VXLAN_OPTION] = str(obj.vni)
    return go_struct(
        "network.Inspect",
        {
            "Name": spec.name,
            "Id": obj.id,
            "Created": moment(obj.meta.created_at),
            "Scope": spec.scope,
            "Driver": spec.driver.name,
            "EnableIPv4": spec.enable_ipv4,
            "EnableIPv6": spec.enable_ipv6,
            "IPAM": go_struct(
                "network.IPAM",
                {
                    "Driver": spec.ipam_driver.name or "default",
                    "Options": strings(spec.ipam_driver.options) or None,
                    "Config": pools,
                },
            ),
            **written(spec, _NETWORK),
            "ConfigFrom": go_struct("network.ConfigReference", {"Network": ""}),
            "ConfigOnly": False,
            "Containers": {},
            "Options": dict(sorted(options.items())),
            "Labels": strings(spec.labels),
            **({} if services is None else {"Services": dict(services)}),
        },
    )


def network_services(
    obj: Network, services: Iterable[Service], tasks: Iterable[Task], nodes: Iterable[Node]
) -> dict[str, Struct]:
    """Return the services on a network by name, with their VIPs and their tasks' addresses."""
    hosts = {node.id: node.status.addr for node in nodes}
    members: dict[str, list[Struct]] = {}
    for each in tasks:
        for attachment in each.networks:
            if attachment.network_id == obj.id and attachment.addresses:
                member = {
                    "Name": each.name,
                    "EndpointID": "",
                    "EndpointIP": attachment.addresses[0].partition("/")[0],
                    "Info": {"Host IP": hosts.get(each.node_id, "")},
                }
                members.setdefault(each.service_id, []).append(Struct(member))
    found: dict[str, Struct] = {}
    for each in services:
        endpoint = each.endpoint or Endpoint()
        vips = [vip.addr.partition("/")[0] for vip in endpoint.virtual_ips if vip.network_id == obj.id]
        if each.id in members or vips:
            ports = [f"Target: {port.target_port}, Publish: {port.published_port}" for port in endpoint.ports]
            shown = {"VIP": vips[0] if vips else "", "Ports": ports, "LocalLBIndex": 0}
            found[each.spec.name] = Struct({**shown, "Tasks": members.get(each.id, [])})
    return found


def _pools(obj: Network) -> Sequence[IpamPool]:
    """Return the IP address pools to show for a network.

    Until subnets are allocated, these are the pools in the network's spec. Afterwards, the allocated subnets and
    gateways are merged into them.
    """
    if not obj.pools:
        return obj.spec.ipam
    if (
        obj.spec.driver.name == "bridge"
        and len(obj.spec.ipam) == len(obj.pools)
        and all(p.subnet for p in obj.spec.ipam)
    ):
        return (
            obj.spec.ipam
        )  # as dockerd does: Terraform replaces a network that shows a gateway it did not ask for
    requested_pools = obj.spec.ipam + (IpamPool(),) * len(obj.pools)
    return [
        replace(requested, subnet=pool.subnet, gateway=pool.gateway or requested.gateway)
        for pool, requested in zip(obj.pools, requested_pools, strict=False)
    ]


def network_spec(body: object) -> NetworkSpec:
    """Parse the body of `POST /networks/create`. Raises Invalid."""
    spec = as_object(body, "body")
    refuse(spec, "", {"ConfigOnly": _NO_TEMPLATES})
    refuse(as_object(spec.get("ConfigFrom"), "ConfigFrom"), "ConfigFrom", {"Network": _NO_TEMPLATES})
    ipam = as_object(spec.get("IPAM"), "IPAM")
    ipam_driver = as_text(ipam.get("Driver"), "IPAM.Driver")
    ipv4 = spec.get("EnableIPv4")
    return NetworkSpec(
        name=as_text(spec.get("Name"), "Name"),
        labels=as_labels(spec.get("Labels"), "Labels"),
        driver=Driver(
            name=as_text(spec.get("Driver"), "Driver") or "overlay",
            options=as_labels(spec.get("Options"), "Options"),
        ),
        **read(NetworkSpec, spec, _NETWORK, ""),
        enable_ipv4=True if ipv4 is None else as_bool(ipv4, "EnableIPv4"),
        enable_ipv6=as_bool(spec.get("EnableIPv6"), "EnableIPv6"),
        scope=as_text(spec.get("Scope"), "Scope") or "swarm",
        ipam_driver=Driver(
            name="" if ipam_driver == "default" else ipam_driver,
            options=as_labels(ipam.get("Options"), "IPAM.Options"),
        ),
        ipam=as_structs(IpamPool, _POOL, ipam.get("Config"), "IPAM.Config"),
    )

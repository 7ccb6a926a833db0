"""IP address management (IPAM): allocates addresses, virtual IPs, published ports, subnets and VXLAN identifiers."""

from manager.networks.allocator.allocator import Allocator
from manager.networks.allocator.ports import check_ports, needs_ingress, publishes
from manager.networks.allocator.subnets import check_network

__all__ = ["Allocator", "check_network", "check_ports", "needs_ingress", "publishes"]

"""IP address management (IPAM): allocates addresses, virtual IPs, published ports, subnets and VXLAN identifiers."""

from manager.allocator.allocator import Allocator
from manager.allocator.ports import check_ports, needs_ingress, publishes
from manager.allocator.subnets import check_network

__all__ = ["Allocator", "check_network", "check_ports", "needs_ingress", "publishes"]

"""Computes the node's desired network state from the managers' tables: links, forwarding entries, nftables rules,
DNS names, and each task's interfaces and files.

All of a node's overlay networks are in one separate network namespace, called the *fabric* or the overlay
namespace. Each network has a bridge, one or two VXLAN devices (see `vxlan`) and one veth end
per local task. One veth pair, the *transit*, connects the fabric to the host. As a result, overlay subnets never
appear in the host's routing table and may overlap with its LAN, the host's firewall sees a single link, and the
rules for VIPs and published ports are written once per node: attaching a task needs no new rule.

- A VIP is an address of the bridge, so the fabric receives its traffic and forwards it (DNAT) to a healthy task
  of the service. Bridged replies pass through connection tracking (br_netfilter, enabled only in the fabric) and
  are translated back, so tasks see the client's real address. Without a healthy task, the fabric refuses the
  connection.
- The connections of a Compose-style service with one replica get its VIP as their source (SNAT). The server's node
  translates them, because the server's replies to a VIP never leave that node's bridge.
- For a published port, the host forwards the connection (DNAT) to the fabric's end of the transit, and the fabric
  forwards it to a task. The client's address is preserved, even if the task is on another node. In that case the
  packets are sent to the other node's bridge (`node_mac`). The other node records which node the connection
  came from, and sends the replies back through that node.
- Connections that came in through the transit are marked, so that their replies also leave through the transit,
  regardless of the client's address.

The package does no I/O and uses no clock or randomness.
"""

"""Computes the node's desired network state from the managers' tables: links, forwarding entries, nftables rules, DNS
names, and each task's interfaces and files.

All of a node's overlay networks are in one separate namespace, the *fabric*. Each network has a bridge, a VXLAN device
(whose outer packets use the host's namespace) and one veth end per local task. One veth pair, the *transit*, connects
the fabric to the host. As a result, overlay subnets never appear in the host's routing table and may overlap with its
LAN, the host's firewall sees a single link, and the rules for VIPs and published ports are written once per node:
attaching a task needs no new rule.

- A VIP is an address of the bridge, so the fabric receives its traffic and translates it to a healthy
  member. Bridged replies pass through connection tracking (br_netfilter, enabled only in the fabric) and are
  translated back, so members see the client's real address. Without a healthy member, the fabric refuses
  the connection.
- For a published port, the host translates to the transit address, and the fabric from there to a target.
  The client's address is preserved, even for targets on other nodes. Packets for those are sent to the other
  node's bridge (`node_mac`), whose fabric records the ingress node and sends replies back through it.
- Connections that came in through the transit are marked, and their replies leave through it regardless of
  the client's address.

The package does no I/O and uses no clock or randomness."""

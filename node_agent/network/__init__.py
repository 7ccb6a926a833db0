"""The node's side of overlay networking: planning, netlink, nftables and DNS.

The docstring of `node_agent.network.plan` explains the design and its terms.
"""

"""The node's side of overlay networking: planning, netlink, nftables and DNS. `plan` explains the design and its
terms."""

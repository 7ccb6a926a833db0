"""Lists the addresses of the clouds' metadata services, which give a machine's credentials to whoever asks from it.

Most are from cloud-init's data sources. Other link-local addresses stay open, because Tencent Cloud serves its object
storage and package mirrors there."""

from ipaddress import IPv6Address, ip_address, ip_network

SUBNETS = tuple(
    map(
        ip_network,
        (
            "169.254.169.0/24",  # AWS, Azure, Google, Oracle, Hetzner, DigitalOcean, Linode, OpenStack and most others
            "169.254.170.0/24",  # the credential agents of Amazon ECS and EKS
            "169.254.0.23",  # Tencent
            "169.254.10.10",  # Tencent
            "169.254.42.42",  # Scaleway
            "100.100.100.200",  # Alibaba
            "168.63.129.16",  # Azure's wire server
            "fd00:ec2::/64",  # AWS and EKS
            "fd20:ce::254",  # Google
            "fd00:c1::a9fe:a9fe",  # Oracle
            "fd00:42::42",  # Scaleway
            "fd00:a9fe:a9fe::1",  # Linode
            "fe80::a9fe:a9fe",  # OpenStack and Hetzner
        ),
    )
)


def refuse_metadata(address: str) -> None:
    """Raise PermissionError if this IP address is a metadata service's."""
    ip = ip_address(address)
    if isinstance(ip, IPv6Address):
        ip = ip.ipv4_mapped or ip
    if any(ip in subnet for subnet in SUBNETS):
        raise PermissionError(
            f"{address} is a cloud's metadata service, which holds the machine's credentials"
        )

"""Decides from a machine's os-release whether its distribution is known to be unsupported. Does no I/O."""

SUPPORTED = "Debian 12, Ubuntu 24.04 or a later release"
_OLDEST = {"debian": 12, "raspbian": 12, "ubuntu": 24}
"""The first major release with etcd 3.4, and with a Python that can run `pyswarm.bootstrap`."""
_RPM = frozenset({"fedora", "rhel", "centos", "suse", "opensuse", "mariner", "azurelinux"})


def refusal(system: str, like: str) -> str:
    """Return why pyswarm does not install a node on this distribution, or "".

    `system` is os-release's ID and VERSION_ID, such as `ubuntu 22.04`, and `like` is its ID_LIKE."""
    name, _, version = system.partition(" ")
    if not _RPM.isdisjoint((name, *like.split())):
        return f"{system} is an RPM distribution, which pyswarm does not support: use {SUPPORTED}"
    major = version.partition(".")[0]
    if major.isdecimal() and int(major) < _OLDEST.get(name, 0):
        return (
            f"{system} is too old for pyswarm, which needs newer versions of Python and etcd: use {SUPPORTED}"
        )
    return ""

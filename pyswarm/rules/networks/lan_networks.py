"""The options of macvlan and ipvlan networks, which attach containers to the machines' existing LAN."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pyswarm.errors import FieldProblem
from pyswarm.specs import Driver, NetworkSpec

MODES: Mapping[str, Mapping[str, int]] = {
    "macvlan": {"bridge": 4, "private": 1, "vepa": 2, "passthru": 8},
    "ipvlan": {"l2": 0, "l3": 1, "l3s": 2},
}
"""For each network driver, maps the name of a mode to the number that the kernel uses for it
(include/uapi/linux/if_link.h). As in Docker, a driver's first mode is its default."""
PARENT = "parent"


@dataclass(frozen=True, slots=True)
class Lan:
    """How a container joins the LAN: through a link of this kind and mode on the host interface `parent`."""

    kind: str
    mode: str
    parent: str


def lan_of(driver: Driver) -> Lan | None:
    """Return the LAN settings of a macvlan or ipvlan driver, or None for any other network driver."""
    if driver.name not in MODES:
        return None
    mode = driver.options.get(f"{driver.name}_mode") or next(iter(MODES[driver.name]))
    return Lan(driver.name, mode, driver.options.get(PARENT, ""))


def invalid_fields(spec: NetworkSpec) -> Iterator[FieldProblem]:
    """Yield the invalid or missing settings of a macvlan or ipvlan network."""
    lan = lan_of(spec.driver)
    if lan is None:
        return
    if not lan.parent:
        yield FieldProblem(
            ("options",), f"{PARENT}: specify the host interface that containers join, such as {PARENT}=eth0"
        )
    if lan.mode not in MODES[lan.kind]:
        yield FieldProblem(
            ("options",), f"{lan.kind}_mode: {lan.mode!r} is not one of {', '.join(MODES[lan.kind])}"
        )
    if not any(pool.subnet for pool in spec.ipam):
        yield FieldProblem(
            ("ipam",),
            "give the subnet of the host interface's network, and an ip_range in it that no DHCP server assigns",
        )
    if spec.ingress:
        yield FieldProblem(("ingress",), "the ingress network must use the overlay driver")

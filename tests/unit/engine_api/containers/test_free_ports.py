"""Choosing a free port from a range, for `docker run -p`."""

import socket

import pytest

from engine_api.containers.free_ports import with_free_ports
from pyswarm.errors import Invalid


def _asked(*ranges: str) -> dict[str, object]:
    return {"PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": each} for each in ranges]}}


def test_the_first_free_port_of_a_range() -> None:
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        first = min(holder.getsockname()[1], 65000)
        taken = holder.getsockname()[1] == first
        found = with_free_ports(_asked(f"{first}-{first + 20}", f"{first}-{first + 20}", "8080"))
        ports = [int(each["HostPort"]) for each in found["PortBindings"]["80/tcp"]]
        assert first + taken <= ports[0] < ports[1] <= first + 20 and ports[2] == 8080
        assert with_free_ports(_asked(f"{first}-{first}")) == _asked(str(first)), (
            "it may be free at the start"
        )
    with pytest.raises(Invalid, match="not a valid port range"):
        with_free_ports(_asked("9-8"))

"""Checks a public manager and two workers behind home routers. Runs inside a guest, which has no pytest."""

from tests.e2e.echo_stack import PORT_URL, SECRET, echo_cluster
from tests.e2e.internet import Uplink


def main() -> None:
    with echo_cluster(Uplink.PUBLIC, Uplink.HOME, Uplink.HOME) as stack:
        stack.wait_for_paths("w1", "w2")
        implementations = [report.implementation for report in stack.swarm.paths().reports]
        assert implementations == ["kernel"] * 3, implementations
        print("paths:", stack.swarm.path_states())
        stack.check_no_payload_is_readable()
        for entry in stack.names:
            stack.wait_for_visits(entry, PORT_URL, SECRET)
        seconds = stack.time_address_change("w1", "198.51.100.2")
        print(f"traffic returned {seconds:.1f} s after an address change, by the guest's clock")


if __name__ == "__main__":
    main()

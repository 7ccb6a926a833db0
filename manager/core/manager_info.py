"""What the control API needs from the manager process: its addresses and its cryptographic operations."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from pyswarm.api import RotateCARequest, RotateRequest, StateBackup
from pyswarm.objects import Cluster


@dataclass(frozen=True, slots=True)
class ManagerInfo:
    """Information and callbacks that the manager process provides."""

    node_id: str
    node_addr: str
    version: str
    raft_version: Callable[[], str]
    managers: Callable[[], Sequence[str]]
    """host:port of every manager's API."""
    join_addresses: Callable[[], Sequence[str]]
    state_dir: str
    run_dir: str
    tokens: Callable[[Cluster], tuple[str, str]]
    """Returns a cluster's worker and manager join tokens, as passed to `join`."""
    rotate: Callable[[Cluster, RotateRequest], Cluster]
    sign_client: Callable[[Cluster, str, str, float], str]
    """Signs an administrator's client certificate. Takes the cluster, a name, a CSR (PEM) and a lifetime, and
    returns the certificate (PEM)."""
    sign_user: Callable[[Cluster, str, str, float], str]
    """Signs a registered user's client certificate. Takes the cluster, the user's id, a CSR (PEM) and a lifetime,
    and returns the certificate (PEM)."""
    trust: Callable[[Cluster], str]
    """Returns the currently trusted roots (PEM)."""
    begin_rotation: Callable[[Cluster, RotateCARequest], Cluster]
    """Returns the cluster record with a new root CA next to the current one. May block for seconds."""
    locked: Callable[[Cluster, bool], Cluster]
    """Applies the autolock setting to a cluster record: returns it with an unlock key if autolock is on, and without
    one otherwise. If the second argument is true, a new key replaces the existing one."""
    unlock_key: Callable[[Cluster], str]
    """Returns the unlock key as text, or "" without autolock."""
    apply_autolock: Callable[[Cluster], None]
    """Stores this manager's keys as a committed cluster record requires. A request calls it before it returns, so that
    after a crash the manager does not ask for a key that the user has discarded."""
    send_state: Callable[[Cluster], Awaitable[None]]
    """Sends the state to the backup destination of a cluster record, and returns when it has arrived."""
    verify_state: Callable[[Cluster], Awaitable[None]]
    """Verifies the state's newest backup at that destination."""
    state_backup: Callable[[], StateBackup | None] = lambda: None
    inner_socket: str = ""
    """The path of the socket on which this manager's own processes call the control API."""

"""Finds out why a client could not connect to any manager.

gRPC reports only the error of the last address, and reports a refused client certificate as a closed socket."""

import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from pyswarm.contexts import tls_probe
from pyswarm.errors import Invalid, Unavailable, Unreachable, Untrusted
from pyswarm.plumbing import hostport

_IF_ROTATED = (
    "If the CA was rotated (`pyswarm ca --rotate`), export the context again on a "
    "manager (`pyswarm context export`)"
)


def explain(error: Unreachable, target: str, root_ca: str) -> Unavailable:
    """Return an error that names the manager and what to check. With a context's `root_ca`, this blocks while it tries
    a TLS handshake with each address of the gRPC target."""
    addresses = target.rpartition("///")[2].removeprefix("ipv4:").removeprefix("ipv6:")
    if isinstance(error, Untrusted):
        return _untrusted(addresses)
    text = f"cannot connect to a manager at {addresses}: check that it is running and that the port is open ({error})"
    if not root_ca:
        return Unavailable(text)
    if target.startswith("unix"):  # an SSH relay
        return Unavailable(f"{text}. {_IF_ROTATED}")
    with ThreadPoolExecutor() as threads:
        causes = threads.map(partial(_certificate_error, root_ca), addresses.split(","))
        return next(filter(None, causes), Unavailable(text))


def _certificate_error(root_ca: str, address: str) -> Unavailable | None:
    try:
        tls_probe.verify(*hostport.split(address), root_ca)
    except ssl.SSLCertVerificationError:
        return _untrusted(address)
    except OSError, ValueError, TypeError, Invalid:  # no server, or a damaged address or root
        return None
    return Untrusted(
        f"the manager at {address} is running, but did not accept this context's certificate. {_IF_ROTATED}"
    )


def _untrusted(address: str) -> Untrusted:
    return Untrusted(
        f"the certificate of the manager at {address} is not signed by this context's root CA. {_IF_ROTATED}. "
        "Otherwise the connection is being intercepted"
    )

"""Words the lasting notes about what the cluster has chosen for a domain."""

from pyswarm.objects import Reason
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note

CODES = (NoteCode.DOMAIN_PORT_CHOSEN, NoteCode.DOMAIN_FROM_CLUSTER_CA)


def describe_cluster_ca() -> Reason:
    return lasting_note(
        NoteCode.DOMAIN_FROM_CLUSTER_CA,
        "Domains that are not public get their certificate from the cluster's own CA. "
        "To trust it, print its root certificate with `pyswarm domain ca`.",
    )


def describe_port(service: str, address: str, port: int) -> Reason:
    text = f"{address} uses the container's port {port}. Set `port` to change that."
    return lasting_note(NoteCode.DOMAIN_PORT_CHOSEN, text, service=service, address=address, port=port)

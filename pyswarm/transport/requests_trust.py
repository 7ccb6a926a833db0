"""Makes the libraries that are built on `requests` trust the same CAs as the rest of pyswarm."""

import os
import ssl
from functools import partial

import urllib3.connection
from urllib3.util import create_urllib3_context

from pyswarm.transport.tls_trust import VERIFY_FLAGS


def trust_system_cas() -> None:
    """Change the defaults of the whole process, because Apprise and dns-lexicon take no TLS context.

    Otherwise they would trust only certifi's list, which lacks the user's own CAs and which apt does not update."""
    if bundle := ssl.get_default_verify_paths().cafile:
        os.environ.setdefault("REQUESTS_CA_BUNDLE", bundle)  # boto3 reads it too
    create_context = partial(create_urllib3_context, verify_flags=VERIFY_FLAGS)
    setattr(urllib3.connection, "create_urllib3_context", create_context)  # noqa: B010 - not a public name

"""Connects a program to a cluster, as the command line does."""

import logging
import os
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

from pyswarm.client import Client
from pyswarm.contexts import context_store
from pyswarm.contexts.endpoint import Endpoint

log = logging.getLogger(__name__)


@asynccontextmanager
async def connect(context: str = "") -> AsyncGenerator[Client]:
    """Yield a client for a context's cluster. The default is $PYSWARM_HOST, or else the current context."""
    host = "" if context else os.environ.get("PYSWARM_HOST", "")
    name = context or ("" if host else context_store.current())
    if name == context_store.DEFAULT:
        name, host = "", f"unix://{Path(os.environ.get('PYSWARM_RUN_DIR', '/run/pyswarm'), 'pyswarm.sock')}"
    async with Endpoint(host, name).connection(log.warning) as client:
        yield client

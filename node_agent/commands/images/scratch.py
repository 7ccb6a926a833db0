"""Temporary directories for the archives that image commands receive and send."""

import asyncio
import shutil
import tempfile
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

from node_agent.threads import in_thread


@asynccontextmanager
async def temporary_directory(scratch: Path, prefix: str) -> AsyncGenerator[Path]:
    """Provide a directory inside `scratch` for the duration of one command."""
    await in_thread(scratch.mkdir, parents=True, exist_ok=True)
    work = Path(await asyncio.to_thread(tempfile.mkdtemp, dir=scratch, prefix=prefix))
    try:
        yield work
    finally:
        await asyncio.to_thread(shutil.rmtree, work, True)

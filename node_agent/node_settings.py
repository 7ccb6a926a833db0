"""The node's settings as the running agent sees and changes them. Values are `Any` because their types differ."""

import asyncio
import logging
import threading
from dataclasses import replace
from typing import Any

from node_agent.threads import in_thread
from pyswarm.errors import Fatal
from pyswarm.host import nodeconfig
from pyswarm.host.nodeconfig import NodeConfig

log = logging.getLogger(__name__)


class NodeSettings:
    def __init__(self, config: NodeConfig) -> None:
        self._saved = config
        self._saving = threading.Lock()
        self._unsaved: dict[str, Any] = {}
        self._changed = asyncio.Event()

    @property
    def current(self) -> NodeConfig:
        unsaved = self._unsaved
        return replace(self._saved, **unsaved) if unsaved else self._saved

    def change(self, **changes: Any) -> None:
        """Change settings at once. `run` saves them."""
        self._unsaved = {**self._unsaved, **changes}
        self._changed.set()

    async def run(self) -> None:
        while True:
            while changes := self._unsaved:
                await in_thread(self.save, **changes)
                if self._unsaved is changes:
                    self._unsaved = {}
            self._changed.clear()
            await self._changed.wait()

    def save(self, **changes: Any) -> None:
        """Change settings, and wait for the disk. A damaged settings file is replaced with the current settings."""
        with self._saving:
            try:
                self._saved = nodeconfig.update(self._saved.state, **changes)
            except (Fatal, OSError) as error:
                self._saved = replace(self._saved, **changes)
                if isinstance(error, Fatal):
                    nodeconfig.save(self._saved)
                else:
                    log.warning(
                        "cannot write the node's settings, so they are kept only in memory: %s", error
                    )
            nodeconfig.keep_copy(self._saved)

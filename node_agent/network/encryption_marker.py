"""Remembers across boots that the cluster encrypts paths, because a 0.3.0 leader cannot say so."""

from __future__ import annotations

import logging
import threading
from pathlib import Path

from pyswarm.host import durable

_log = logging.getLogger(__name__)


class EncryptionMarker:
    """A file that exists while any of this node's paths must be encrypted. `load` and `save` block."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._saving = threading.Lock()
        self.is_set = False

    def load(self) -> None:
        self.is_set = self._path.exists()

    def save(self) -> None:
        try:
            with self._saving:
                if self.is_set:
                    durable.make_directory(self._path.parent)
                    durable.write(self._path, b"")
                else:
                    durable.remove(self._path)
        except OSError as exc:
            _log.warning("cannot record whether paths are encrypted: %s", exc)

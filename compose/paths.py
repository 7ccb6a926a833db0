"""Resolves the relative paths in Compose files. A path is relative to the project's directory or, in a file loaded by
`include`, to the included project's directory."""

import posixpath
import re
from collections.abc import Callable

from compose.budget import Budget, byte_size
from compose.tree import Node, below, changed

_REMOTE = re.compile(r"^([a-z][a-z0-9+.-]*://|git@|github\.com/|oci:)", re.IGNORECASE)
_GIT_SSH = re.compile(r"^[\w.-]+@[\w.-]+:")
_WINDOWS = re.compile(r"^(?:[a-zA-Z]:|\\\\)")


def absolute(path: str, base: str, home: str) -> str:
    """Resolve `path` against `base`, expanding `~` to `home`. Absolute paths, including Windows ones, are unchanged."""
    if path == "~" or path.startswith("~/"):
        return posixpath.normpath(posixpath.join(home, path[2:]))
    if path.startswith("/") or _WINDOWS.match(path):
        return path
    return posixpath.normpath(posixpath.join(base, path))


def is_remote(context: str) -> bool:
    """Return whether a build context is a URL or a git repository rather than a directory."""
    return bool(_REMOTE.match(context) or _GIT_SSH.match(context))


class Resolver:
    """Resolves the relative paths in one Compose file, whose directory is `base`.

    The result depends on `project`, the project's directory:
    - Without `project`, paths become absolute.
    - With it, paths in an included or extended file become relative to `project`.
    - With it, paths in one of the project's main files (`own=True`) are left unchanged.

    `on_bind` is called with each bind mount's source, before and after it is resolved. The resolved paths count against
    `budget`, because each repeats its base.
    """

    def __init__(
        self,
        base: str,
        home: str,
        project: str | None = None,
        own: bool = False,
        on_bind: Callable[[str, str], None] | None = None,
        budget: Budget | None = None,
    ) -> None:
        self._budget = budget or Budget()
        self._base = base
        self._home = home
        self._project = project
        self._is_main_file = own
        self._on_bind = on_bind

    def place(self, path: str) -> str:
        """Resolve one path from the Compose file against the file's directory."""
        if self._project is None:
            return absolute(path, self._base, self._home)
        if self._is_main_file:
            return path
        found = absolute(path, self._base, self._home)
        return (
            found if path.startswith(("/", "~")) or found == path else posixpath.relpath(found, self._project)
        )

    def resolve(self, root: Node) -> Node:
        """Resolve all paths in a file's canonical tree."""
        for pattern, change in (
            ("services.*", self.service),
            ("configs.*.file", self._path),
            ("secrets.*.file", self._path),
            ("volumes.*", self._volume),
        ):
            root = changed(root, pattern, change)
        return root

    def service(self, node: Node) -> Node:
        """Resolve all paths of one service."""
        for pattern, change in (
            ("build.context", self._context),
            ("build.additional_contexts.*", self._context),
            ("volumes.*", self._mount),
            ("env_file.*.path", self._path),
            ("label_file.*", self._path),
            ("develop.watch.*.path", self._path),
            ("extends.file", self._unless_remote),
        ):
            node = changed(node, pattern, change)
        return node

    def _path(self, node: Node) -> Node:
        if not node.text():
            return node
        path = self.place(node.text())
        self._budget.spend(node.pos, size=byte_size(path))
        return node.replaced(path)

    def _unless_remote(self, node: Node) -> Node:
        return node if is_remote(node.text()) else self._path(node)

    def _context(self, node: Node) -> Node:
        return node if node.text().startswith("service:") else self._unless_remote(node)

    def _mount(self, node: Node) -> Node:
        kind = node.get("type")
        return (
            changed(node, "source", self._bind_source) if kind is not None and kind.value == "bind" else node
        )

    def _bind_source(self, node: Node) -> Node:
        resolved = self._path(node)
        if self._on_bind is not None:
            self._on_bind(node.text(), resolved.text())
        return resolved

    def _volume(self, node: Node) -> Node:
        """Resolve the device path of a local volume that is really a bind mount."""
        driver, options = node.get("driver"), below(node, "driver_opts", "o")
        if options is None or "bind" not in options.text().split(","):
            return node
        if driver is not None and driver.value == "local":
            return changed(node, "driver_opts.device", self._bind_source)
        # As in Docker Compose, the path is resolved only if the driver is named. `${PWD}/data` needs no resolving.
        device = below(node, "driver_opts", "device")
        if (
            driver is None
            and device is not None
            and device.text().startswith("/")
            and self._on_bind is not None
        ):
            self._on_bind(device.text(), device.text())
        return node

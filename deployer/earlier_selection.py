"""Compares the Compose files, profiles and env files that a deploy reads with those of the stack's last deploy."""

import asyncio
import os
import shlex
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from compose.files import DISK
from compose.recorded_values import values_in
from compose.selection import read_profiles
from compose.sources import STDIN
from deployer import variables
from deployer.selection import Part, Selection
from pyswarm.api import StackSources
from pyswarm.objects import Reason
from pyswarm.plumbing.printable import escaped
from pyswarm.status.risks import RiskCode, new_risk
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class Difference:
    """The unnamed parts in which a deploy differs from the revision that was last deployed from files."""

    stack: str
    revision: int
    earlier: Selection
    """With the paths that its files have in the current checkout."""
    current: Selection
    parts: tuple[Part, ...]

    @property
    def earlier_paths(self) -> list[str]:
        """The files that repeating the earlier choice would read."""
        return [path for part in self.parts if part != Part.PROFILES for path in self.earlier.get(part)]

    def describe(self, selection: Selection) -> str:
        """Return the differing parts of `earlier` or `current`, such as `file compose.yml, and no profile`."""
        phrases: list[str] = []
        for part in self.parts:
            names = ["standard input" if name == "-" else name for name in self._list_names(selection, part)]
            plural = "s" if len(names) > 1 else ""
            phrases.append(f"{part}{plural} {' and '.join(names)}" if names else f"no {part}")
        return escaped(", and ".join(phrases))

    def _list_names(self, selection: Selection, part: Part) -> list[str]:
        if part == Part.PROFILES:
            return list(selection.profiles)
        base = str(Path.cwd()) if self.current.disk is DISK else self.current.directory
        return [_shorten(path, base) for path in selection.get(part)]

    def _list_options(self, selection: Selection) -> Iterator[str]:
        options = {Part.FILES: "-c", Part.PROFILES: "--profile", Part.ENV_FILES: "--env-file"}
        for part in self.parts:
            for name in self._list_names(selection, part) or [os.devnull]:
                yield from (options[part], name)

    def _name_choice(self, selection: Selection) -> str:
        return escaped(shlex.join(self._list_options(selection)))

    def find_risk(self, *, prunes: bool) -> Reason | None:
        """Return the risk of the parts with which the stack would get another configuration, if there are any."""
        parts = tuple(part for part in self.parts if self._is_harmful(part, prunes))
        return replace(self, parts=parts)._describe_risk() if parts else None

    def _is_harmful(self, part: Part, prunes: bool) -> bool:
        earlier, current = set(self.earlier.get(part)), set(self.current.get(part))
        match part:
            case Part.PROFILES:  # the services of a profile that is left out keep running
                return prunes
            case Part.FILES:  # a file that was deleted is left out on purpose
                return bool(current - earlier) or any(map(self.current.has_file, earlier - current))
            case Part.ENV_FILES:
                return True

    def _describe_risk(self) -> Reason:
        earlier, current = self.describe(self.earlier), self.describe(self.current)
        text = (
            f"stack {self.stack} was deployed with {earlier} (revision {self.revision}). This deploy names none, and "
            f"so uses {current}. To repeat the earlier choice, name it: `{self._name_choice(self.earlier)}`"
        )
        if all(map(self.current.get, self.parts)):
            text += f". If you mean the new one, name that: `{self._name_choice(self.current)}`"
        return new_risk(RiskCode.OTHER_FILES_READ, text, stack=self.stack, earlier=earlier, current=current)


async def compare(client: Client, stack: str, current: Selection) -> Difference | None:
    """Return how the unnamed parts differ from the last deploy's, or None if they do not, or if that is unknown."""
    if not current.unnamed:
        return None
    revision, sources = await variables.deployed_sources(client, stack)
    if not sources.compose_files:  # a new stack, one without files, or a viewer
        return None
    profiles = sources.profiles or read_profiles(await asyncio.to_thread(values_in, sources))
    earlier = await asyncio.to_thread(_read_earlier, sources, set(profiles), current)
    parts = tuple(part for part in Part if part in current.unnamed and earlier.get(part) != current.get(part))
    if Part.FILES in parts and await asyncio.to_thread(_is_renamed, earlier, current):
        parts = tuple(part for part in parts if part != Part.FILES)
    if Part.ENV_FILES in parts and not current.env_files:
        given = {*await variables.stored(client, stack), *(os.environ if current.disk is DISK else ())}
        if await asyncio.to_thread(_is_replaced_by, sources, earlier, given):
            parts = tuple(part for part in parts if part != Part.ENV_FILES)
    return Difference(stack, revision, earlier, current, parts) if parts else None


def _is_replaced_by(sources: StackSources, earlier: Selection, given: Collection[str]) -> bool:
    """Return whether the earlier env files are gone, and each of their variables is stored or exported instead."""
    names = values_in(replace(sources, variables={}))
    return not any(map(earlier.has_file, earlier.env_files)) and all(name in given for name in names)


def _is_renamed(earlier: Selection, current: Selection) -> bool:
    """Return whether the files have only got other default names, as from docker-compose.yml to compose.yaml."""

    def normalize(paths: Iterable[str]) -> list[Path]:
        return [Path(path).with_name(Path(path).stem.removeprefix("docker-")) for path in paths]

    gone = not any(current.has_file(path) for path in earlier.files if path not in current.files)
    return gone and normalize(earlier.files) == normalize(current.files)


def _read_earlier(sources: StackSources, profiles: Collection[str], current: Selection) -> Selection:
    """Return a revision's selection, with its paths in the checkout of `current`."""
    deployed_from = os.path.normpath(Path(sources.root, sources.directory))

    def relative(name: str) -> str:
        return os.path.relpath(Path(sources.root, name), deployed_from)

    files = [relative(name) for name in sources.compose_files]
    project = _find_project(deployed_from, files[0], current)

    def locate(name: str) -> str:
        moved = os.path.normpath(Path(project, name))
        # A file outside the project, such as /etc/shop/prod.env, need not move with the checkout.
        stays = name.startswith("../") and not current.has_file(moved)
        return os.path.normpath(Path(deployed_from, name)) if stays else moved

    has_dotenv = any(relative(file.name) == ".env" for file in sources.files)
    env_files = [relative(name) for name in sources.env_files] or ([".env"] if has_dotenv else [])
    return Selection(
        disk=current.disk,
        directory=project,
        files=tuple("-" if name == STDIN else locate(name) for name in files),
        profiles=tuple(sorted(profiles)),
        env_files=tuple(map(locate, env_files)),
    )


def _find_project(deployed_from: str, main_file: str, current: Selection) -> str:
    """Return the earlier project directory in this checkout. It lies below the current one if the user had named a file
    such as deploy/compose.yml."""
    directory = current.directory
    if deployed_from == directory:
        return directory
    names = Path(deployed_from).parts[1:]
    candidates = (Path(directory, *names[start:]) for start in range(len(names)))
    return next((str(path) for path in candidates if current.has_file(str(path / main_file))), directory)


def _shorten(path: str, directory: str) -> str:
    return os.path.relpath(path, directory) if Path(path).is_relative_to(directory) else path

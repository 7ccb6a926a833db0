"""Describes which Compose files, profiles and env files a deploy reads."""

from dataclasses import dataclass
from enum import StrEnum

from compose.files import Files


class Part(StrEnum):
    FILES = "file"
    PROFILES = "profile"
    ENV_FILES = "env file"


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """What a deploy reads. Paths are absolute, and `-` is standard input."""

    disk: Files
    """Where the files are read from. On a manager, it has only a checkout or an upload."""
    directory: str
    files: tuple[str, ...]
    profiles: tuple[str, ...]
    env_files: tuple[str, ...]
    unnamed: frozenset[Part] = frozenset()
    """The parts that are defaults, because neither an argument nor a variable names them."""

    def has_file(self, path: str) -> bool:
        try:
            return self.disk.is_file(path)
        except OSError, ValueError:
            return False

    def get(self, part: Part) -> tuple[str, ...]:
        return {Part.FILES: self.files, Part.PROFILES: self.profiles, Part.ENV_FILES: self.env_files}[part]

"""Reads the package's shell scripts, which have CRLF line ends in a checkout that Git for Windows has converted."""

from pathlib import Path


def read(script: Path) -> bytes:
    """Return a script with the line ends that a shell needs."""
    return script.read_bytes().replace(b"\r\n", b"\n")


def command(shell: str, script: Path, *arguments: str) -> list[str]:
    """Return the command that runs a script on this machine."""
    return [shell, "-c", read(script).decode(), str(script), *arguments]

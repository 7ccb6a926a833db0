"""The basics for writing systemd units."""

from pathlib import Path

UNIT_DIR = Path("/etc/systemd/system")


def systemd_runs() -> bool:
    """Return whether systemd is this machine's init (sd_booted(3))."""
    return Path("/run/systemd/system").is_dir()


def quote_argument(text: str) -> str:
    """Quote one argument of a unit's command line, so that systemd expands nothing in it."""
    return quote_path(text).replace("$", "$$")


def quote_path(text: str) -> str:
    """Quote one path of a setting such as `RequiresMountsFor`, in which systemd expands no variables."""
    for special, plain in (("\\", "\\\\"), ('"', '\\"'), ("%", "%%")):
        text = text.replace(special, plain)
    return f'"{text}"'

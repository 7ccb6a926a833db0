"""Finishes an interrupted installation of the Debian package at the next boot, before the daemons start.

dpkg replaces files one by one, so a power cut can leave a mix of two versions, and apt then refuses to run. The same
package is installed again, because another one would not remove the files that dpkg has not yet recorded.
"""

from collections.abc import Generator
from contextlib import contextmanager

from pyswarm.host import durable
from pyswarm.host.unit_files import UNIT_DIR, quote_argument, systemd_runs

_UNIT = UNIT_DIR / "pyswarm-finish-upgrade.service"
_LINK = UNIT_DIR / "multi-user.target.wants" / _UNIT.name


@contextmanager
def finishing_at_boot(package: str) -> Generator[None]:
    """Keep a systemd unit enabled during the block, which installs `package` if dpkg was interrupted."""
    if not systemd_runs():
        yield
        return
    try:
        durable.write(_UNIT, _unit_text(package).encode(), 0o644)
        durable.make_directory(_LINK.parent, 0o755)
        if not _LINK.is_symlink():
            _LINK.symlink_to(_UNIT)
        durable.sync(_LINK.parent)
        yield
    finally:
        durable.remove(_LINK)
        durable.remove(_UNIT)


def _unit_text(package: str) -> str:
    return f"""[Unit]
Description=Finish an interrupted upgrade of pyswarm
Before=pyswarm-manager.service pyswarm-agent.service apt-daily.service apt-daily-upgrade.service

[Service]
Type=oneshot
Environment=DEBIAN_FRONTEND=noninteractive PYSWARM_NO_RESTART=1
# A whole package stays, whichever version it is. This step fails if a new dependency is not yet configured.
ExecStart=-/bin/sh -c 'test -z "$$(dpkg --audit pyswarm)" || dpkg --install "$$0"' {quote_argument(package)}
ExecStart=dpkg --configure --pending
ExecStart=sync
ExecStart=rm {_LINK} {_UNIT}
"""

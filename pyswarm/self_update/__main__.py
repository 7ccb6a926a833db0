"""The entry point for installers:

    python -m pyswarm.self_update check              fails unless the daemons can be imported
    python -m pyswarm.self_update activate           makes this Python's directory the current version
    python -m pyswarm.self_update restart STATE_DIR  restarts the daemons; containers keep running
    python -m pyswarm.self_update finish             cleans up once the daemons run the current version

An installer may belong to the previous or the next release, so this module's name and arguments must not change."""

import importlib
import sys
from pathlib import Path

from pyswarm.bootstrap.pins import BootstrapError
from pyswarm.host import daemons, nodeconfig, supervisor, tmpfs
from pyswarm.host.unit_files import UNIT_DIR
from pyswarm.self_update import home, installing


def check() -> None:
    for module in supervisor.MODULES.values():
        importlib.import_module(module)


def activate() -> None:
    check()  # after a power cut, no installer is left to switch back
    home.switch_to(home.add_version(Path(sys.prefix)))


def restart(state: Path) -> None:
    config = nodeconfig.load(state)
    if config.service_manager == "systemd":
        # `daemons.stop` also removes the units, so nothing would start after a power cut.
        daemons.systemctl("stop", *(name for name in daemons.units(config) if (UNIT_DIR / name).exists()))
    else:
        daemons.stop(config)
    config.session_file.unlink(missing_ok=True)
    tmpfs.ensure(config.run)
    daemons.start(config)


def main() -> None:
    match sys.argv[1:]:
        case ["check"]:
            check()
        case ["activate"]:
            activate()
        case ["restart", state]:
            restart(Path(state))
        case ["finish"]:
            installing.finish()
        case _:
            raise SystemExit(__doc__)


if __name__ == "__main__":
    try:
        main()
    except BootstrapError as error:
        raise SystemExit(str(error)) from None

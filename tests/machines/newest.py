"""Runs tests with the newest software: Debian sid with Rust's coreutils and sudo-rs, and runc from conda-forge.

python -m tests.machines.newest [PYTEST ARGUMENTS]
"""

import shlex
import shutil
import sys
import tempfile
from pathlib import Path

from tests.machines import distribution
from tests.machines.debian import CACHE, CHECKOUT, MIRROR, cached, copy, enter, run

_PACKAGES = (
    "busybox-static ca-certificates curl docker-registry e2fsprogs iproute2 mount openssh-server openssl pebble "
    "procps rust-coreutils strace sudo sudo-rs"
)
_TESTS = (
    *distribution.TESTS,
    "tests/integration/test_*backup*.py",
    "tests/integration/test_state_verification.py",
    "tests/integration/test_proxy*.py",
    "tests/integration/test_route_traffic.py",
    "tests/integration/test_install_deps.py",
    "tests/e2e/test_sandboxed_builds.py",
    "tests/e2e/test_journey.py",
    "tests/machines/ssh_to_itself.py",
)
_PRINT_VERSIONS = """
from node_agent.health.facts import versions
from pyswarm.host.tested_versions import TESTED
for program, version in versions(TESTED).items():
    print(program, version, "" if version.startswith(TESTED[program]) else "(not in tested_versions.py)")
"""
_USE_RUST = """
    for program in /usr/lib/cargo/bin/coreutils/* /usr/lib/cargo/bin/sudo; do
        name=/usr/bin/${program##*/}
        case $name in */kill | */hostname | */more | */uptime) continue ;; esac # not from GNU's coreutils either
        dpkg-divert --quiet --local --no-rename --divert "$name.replaced" "$name"
        coreutils ln -sf "$program" "$name"
    done
"""


def _system() -> Path:
    """Return sid's root without a node's packages."""
    arguments = (
        "--variant=apt",
        f"--include={_PACKAGES}",
        "--keyring=/usr/share/keyrings/debian-archive-keyring.gpg",
        "--dpkgopt=force-unsafe-io",
        '--aptopt=Acquire::Languages "none"; Acquire::Retries "3"',
        # mmdebstrap ignores the host's apt settings. Sid's index expires in a week, which a snapshot mirror outlives.
        *(
            f"--aptopt={line}"
            for line in run("apt-config", "dump", "Acquire::Check-Valid-Until").splitlines()
        ),
        "sid",
    )
    source = f"deb {MIRROR}/debian sid main"

    def build(root: Path) -> None:
        run("unshare", "--mount", "mmdebstrap", *arguments, root, source)

    return cached("newest-system", (source, *arguments), build)


def _runc() -> Path:
    """Return conda-forge's runc. Sid's is older than Ubuntu's."""

    def build(directory: Path) -> None:
        if not shutil.which("micromamba"):
            raise RuntimeError("micromamba is not in PATH: it fetches runc from conda-forge")
        channel = ("--override-channels", "--channel=conda-forge")
        run("micromamba", "create", "--yes", *channel, "--prefix", directory / "conda", "runc>=1.4")

    return cached("newest-runc", ("runc>=1.4",), build) / "conda/bin/runc"


def _root() -> Path:
    """Return sid's root with a node's packages."""
    system, runc, installer = _system(), _runc(), CHECKOUT / "cli/machine/install-deps.sh"
    script = f"""
        {_USE_RUST}
        /src/cli/machine/install-deps.sh
    """

    def build(root: Path) -> None:
        copy(system, root)
        run(*enter(root, script, {"/src": CHECKOUT}, online=True))
        shutil.copy(runc, root / "usr/bin")

    return cached("newest-root", (str(system), runc, installer, script), build)


def main(arguments: list[str]) -> int:
    root = _root()
    pytest = "python -m pytest -p no:cacheprovider"
    everything = f"""
        failed=0
        PYSWARM_TEST_RUNTIME=runc {pytest} {" ".join(_TESTS)} || failed=1
        PYSWARM_TEST_RUNTIME=crun scripts/with-crun.sh {pytest} tests/integration/test_runtime*.py
        exit $failed
    """
    script = f"""
        python -c {shlex.quote(_PRINT_VERSIONS)}
        ls --version; sudo --version
        {f"{pytest} {shlex.join(arguments)}" if arguments else everything}
    """
    bytecode = CACHE / "newest-bytecode"
    bytecode.mkdir(exist_ok=True)
    # The tests add a user and install pyswarm, so they get a copy.
    with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        copy(root, Path(scratch))
        return distribution.run_on_pinned_python(Path(scratch), script, {"/var/cache/python": bytecode})


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

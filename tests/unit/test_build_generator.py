"""The random builds use all of the Dockerfile syntax, and their comparison overlooks no kind of change."""

import os
import re
from pathlib import Path

import pytest

from tests.builds.seeds.generator import MARKER, generate
from tests.builds.seeds.outcomes import Outcome, differences

MANUAL = Path(__file__).parents[2] / "docs/reference/builds.md"
SYNTAX = {
    "FROM": "--platform",
    "COPY": "--from --chown --chmod --link --parents --exclude",
    "ADD": "--chown --chmod --link --exclude --checksum --unpack",
    "RUN": "--mount --network",
    "HEALTHCHECK": "--interval --timeout --retries --start-period --start-interval",
}
WITHOUT_FLAGS = "ARG CMD ENTRYPOINT ENV EXPOSE LABEL MAINTAINER ONBUILD SHELL STOPSIGNAL USER VOLUME WORKDIR"
MOUNTS = {
    "bind": "source target ro rw",
    "cache": "id target sharing from source uid gid mode",
    "tmpfs": "target size",
    "secret": "id target env required uid gid mode",
    "ssh": "",
}
NOT_COMPARED = {"--keep-git-dir", "--security", "--device"}
"""pyswarm refuses git sources, and Docker 28 has --security and --device only in a downloaded frontend."""


@pytest.fixture(scope="module")
def generated() -> str:
    return "".join(generate(seed)["dockerfile"] for seed in range(1, 301))


def _flags(text: str) -> set[str]:
    return set(re.findall(r"--[a-z][a-z-]+", text))


def test_every_instruction_and_flag_is_generated(generated):
    for keyword in (*SYNTAX, *WITHOUT_FLAGS.split()):
        lines = re.findall(rf"^{keyword} .*", generated, re.MULTILINE)
        assert lines, keyword
        assert _flags(SYNTAX.get(keyword, "")) <= _flags(" ".join(lines)), keyword


def test_every_kind_of_mount_is_generated(generated):
    for kind, options in MOUNTS.items():
        mounts = re.findall(rf"--mount=type={kind}\S*", generated)
        assert mounts, kind
        assert set(options.split()) <= set(re.findall(r",(\w+)", " ".join(mounts))), kind


def test_every_flag_in_the_manual_is_generated(generated):
    manual = MANUAL.read_text()
    with_instruction = re.findall(rf"`(?:{'|'.join(SYNTAX)}) [^`]*`", manual)
    _, known_differences = manual.split("## Differences from BuildKit")
    features = re.findall(r"^\| [^|]*", known_differences, re.MULTILINE)
    listed = _flags(" ".join(with_instruction + features))
    assert listed
    assert listed - NOT_COMPARED <= _flags(generated)


def test_printing_an_instruction_does_not_count_as_running_it(generated):
    assert not MARKER.search(generated)


def _link_twin(file: Path) -> None:
    file.unlink()
    os.link(file.with_name("twin"), file)


@pytest.mark.parametrize(
    "change", [Path.unlink, _link_twin, lambda file: file.chmod(0o4644), lambda file: file.write_text("a\n")]
)
def test_a_changed_file_is_a_difference(change, tmp_path):
    for name in ("file", "twin"):
        (tmp_path / name).write_text("a")
    before = Outcome.of_image({"Config": {}}, tmp_path, "")
    change(tmp_path / "file")
    assert differences(before, Outcome.of_image({"Config": {}}, tmp_path, ""))


def test_steps_and_settings_are_compared(tmp_path):
    theirs = Outcome.of_image({"Config": {"User": "app"}}, tmp_path, "#5 0.1 ran-7-2")
    ours = Outcome.of_image({"Config": {}}, tmp_path, "ran-7-1\nran-7-2")
    assert differences(theirs, ours) == ["pyswarm:  RUN 1 ran", 'BuildKit: User: "app"']

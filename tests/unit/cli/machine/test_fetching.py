"""Downloading another version from the installation's source, with real package managers and local repositories."""

import subprocess
import zipfile
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from pyswarm import __version__
from pyswarm.errors import Invalid, NotFound
from pyswarm.operations.upgrades import fetching
from pyswarm.operations.upgrades.packages import resolve
from pyswarm.self_update.packages import version_of

GIT = {"url": "https://git.example.org/pyswarm", "vcs_info": {"vcs": "git", "commit_id": "c"}}


def installed_from(monkeypatch: pytest.MonkeyPatch, kind: str, **origin: Any) -> None:
    """Set the source from which pyswarm appears to have been installed."""
    monkeypatch.setattr(fetching, "is_from_apt", lambda: kind == "deb")
    monkeypatch.setattr(fetching, "checkout_project", lambda: None)
    monkeypatch.setattr(fetching, "pip_origin", lambda: origin)


@pytest.mark.parametrize(
    ("origin", "asked"),
    [
        ({}, ["--no-index", "pyswarm==2.0"]),
        (GIT, ["git+https://git.example.org/pyswarm@v2.0"]),
        (
            {"url": "https://example.org/dist/pyswarm-1.0-py3-none-any.whl", "archive_info": {}},
            ["--no-index", "--find-links", "https://example.org/dist/", "pyswarm==2.0"],
        ),
    ],
)
def test_pip_downloads_from_the_original_source(origin: dict[str, Any], asked: list[str]) -> None:
    assert fetching.pip_candidates("2.0", origin)[0] == asked


def wheel(index: Path, name: str, version: str, needs: str = "", tag: str = "py3-none-any") -> Path:
    """Add a wheel to a package index, which has a folder for each project (PEP 503)."""
    place = index / name
    place.mkdir(parents=True, exist_ok=True)
    stem = f"{name.replace('-', '_')}-{version}"
    file, info = f"{stem}-{tag}.whl", f"{stem}.dist-info"
    described = f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n" + (
        needs and f"Requires-Dist: {needs}\n"
    )
    with zipfile.ZipFile(place / file, "w") as archive:
        archive.writestr(f"{info}/METADATA", described)
        archive.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr(f"{info}/RECORD", "")
    (place / "index.html").write_text(
        "".join(f'<a href="{each.name}">{each.name}</a>' for each in place.glob("*.whl"))
    )
    return place / file


@pytest.mark.needs("git")
def test_a_failed_clone_names_its_cause(tmp_path, monkeypatch) -> None:
    installed_from(monkeypatch, "wheel", url=(tmp_path / "gone").as_uri(), vcs_info={"vcs": "git"})
    with pytest.raises(NotFound, match="does not appear to be a git repository"):
        resolve(["2.0"], tmp_path)


@pytest.mark.parametrize(("arguments", "version"), [([], __version__), (["99.0"], "99.0")])
def test_dependencies_can_be_passed_without_a_wheel_of_pyswarm(
    tmp_path, monkeypatch, arguments, version
) -> None:
    installed_from(monkeypatch, "wheel", url=wheel(tmp_path, "pyswarm", "99.0").as_uri())
    extra = wheel(tmp_path, "extra", "1")
    packages = resolve([*arguments, str(extra)], tmp_path)
    assert packages.version == version
    assert [file.name for file in packages.files] == [extra.name, f"pyswarm-{version}-py3-none-any.whl"]


def test_pip_downloads_a_version_only_from_a_named_source(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed_from(monkeypatch, "wheel")
    index, scratch = tmp_path / "index", tmp_path / "scratch"
    scratch.mkdir()
    wheel(index, "pyswarm", "98.0")
    wheel(index, "pyswarm", "99.0")
    monkeypatch.setenv("PIP_INDEX_URL", index.as_uri())
    monkeypatch.setenv("PIP_CONFIG_FILE", "/dev/null")
    monkeypatch.delenv("PIP_FIND_LINKS", raising=False)
    with pytest.raises(NotFound, match="PIP_FIND_LINKS"):  # pip's index may be a mirror of PyPI
        resolve(["99.0"], scratch)
    monkeypatch.setenv("PIP_FIND_LINKS", (index / "pyswarm/index.html").as_uri())
    found = resolve(["99.0"], scratch)
    assert found.version == "99.0"
    assert [file.name.partition("-")[0] for file in found.files] == ["pyswarm"]
    with pytest.raises(NotFound, match=r"(?s)pip cannot download pyswarm 97\.0:.*No matching distribution"):
        resolve(["97.0"], tmp_path)


@pytest.mark.needs("apt-get", "dpkg-deb")
def test_apt_updates_its_lists_for_an_unknown_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed_from(monkeypatch, "deb")
    repository, tree, scratch = tmp_path / "repository", tmp_path / "tree", tmp_path / "scratch"
    for folder in (
        repository,
        tree / "DEBIAN",
        scratch,
        tmp_path / "lists/partial",
        tmp_path / "cache/archives/partial",
    ):
        folder.mkdir(parents=True)
    for version in ("98.0", "99.0"):
        control = f"Package: pyswarm\nVersion: {version}+debian12\nArchitecture: all\nMaintainer: x\nDescription: x\n"
        (tree / "DEBIAN/control").write_text(control)
        subprocess.run(["dpkg-deb", "-b", tree, repository], check=True, capture_output=True)
    (tmp_path / "sources.list").write_text(f"deb [trusted=yes] file:{repository} ./\n")
    settings = {
        "Dir::Etc::sourcelist": tmp_path / "sources.list",
        "Dir::Etc::sourceparts": "-",
        "Dir::State::lists": tmp_path / "lists",
        "Dir::Cache": tmp_path / "cache",
    }
    (tmp_path / "apt.conf").write_text("".join(f'{name} "{value}";\n' for name, value in settings.items()))
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    packages = ""
    for file in sorted(repository.glob("*.deb")):
        fields = subprocess.run(["dpkg-deb", "-f", file], check=True, capture_output=True, text=True).stdout
        packages += f"{fields}Filename: ./{file.name}\nSize: {file.stat().st_size}\n"
        packages += f"SHA256: {sha256(file.read_bytes()).hexdigest()}\n\n"
    (repository / "Packages").write_text(packages)
    found = resolve(["98.0"], scratch)
    assert [version_of(file.name) for file in found.files] == ["98.0"] == [found.version]
    with pytest.raises(NotFound, match=r"apt cannot download pyswarm 97\.0"):
        resolve(["97.0"], tmp_path)


def test_an_installation_from_a_folder_does_not_query_an_index(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed_from(monkeypatch, "wheel", url="file:///src/pyswarm", dir_info={})
    with pytest.raises(Invalid, match="make wheel"):
        resolve(["2.0"], tmp_path)

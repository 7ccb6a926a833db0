"""Finding a project's files, directory and variables in the same way as Docker Compose."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from compose.errors import ComposeErrors
from compose.files import MemoryDisk
from compose.load import list_variables, load_project, load_template

_APP = "services: {app: {image: 'x:$TAG'}, more: {image: x, profiles: [extra]}}\n"


def _project(directory: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


@pytest.mark.parametrize(
    ("files", "below", "expected"),
    [
        (
            {
                ".env": "COMPOSE_FILE=deploy/compose.yml\nCOMPOSE_PROJECT_NAME=shop\nCOMPOSE_PROFILES=extra\nTAG=1\n",
                "deploy/compose.yml": _APP,
            },
            ".",
            ("shop", "x:1", ["app", "more"]),
        ),
        (
            {
                ".env": "COMPOSE_FILE=deploy/compose.yml\nTAG=first\n",
                "deploy/.env": "TAG=second\nCOMPOSE_PROFILES=extra\n",
                "deploy/compose.yml": _APP,
            },
            ".",
            ("deploy", "x:first", ["app", "more"]),
        ),
        (
            {"compose.yml": _APP, ".env": "TAG=above\nCOMPOSE_PROFILES=extra\n", "sub/.env": "TAG=here\n"},
            "sub",
            (None, "x:here", ["app", "more"]),
        ),
    ],
)
def test_env_files_of_both_directories_are_read(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    files: Mapping[str, str],
    below: str,
    expected: tuple[str | None, str, list[str]],
) -> None:
    _project(tmp_path, files)
    monkeypatch.chdir(tmp_path / below)
    project = load_project([], environ={})
    name, image, services = expected
    assert project.name == (name or tmp_path.name.replace("[", "").replace("]", "").lower())
    assert (project.services["app"].image, sorted(project.services)) == (image, services)
    template = load_template([], environ={})
    assert template["name"] == project.name
    assert [each.name for each in list_variables([], environ={})] == ["TAG"]


def test_explicit_env_files_replace_the_default_ones(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _project(
        tmp_path,
        {"a.env": "COMPOSE_FILE=deploy/compose.yml\n", "deploy/.env": "TAG=no\n", "deploy/compose.yml": _APP},
    )
    monkeypatch.chdir(tmp_path)
    assert load_project([], env_files=[Path("a.env")], environ={}).services["app"].image == "x:"


def test_pwd_comes_from_the_shells_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    _project(tmp_path, {"compose.yml": "services: {a: {image: x, working_dir: $PWD}}"})
    monkeypatch.chdir(tmp_path)
    assert load_project([], environ={"PWD": "/by/a/link"}).services["a"].working_dir == "/by/a/link"
    assert load_project([], environ={}).services["a"].working_dir == str(tmp_path)


def test_an_uploaded_project_reads_only_its_own_files(tmp_path):
    """An uploaded Compose file cannot read files of this machine, whichever paths it names."""
    secret = tmp_path / "secret"
    secret.write_text("X=of this machine")
    given = {
        "/given/compose.yml": b"include: [more.yml]\nservices: {a: {image: x:$TAG, env_file: [a.env]}}",
        "/given/more.yml": b"services: {b: {image: y}}",
        "/given/a.env": b"A=1",
        "/given/.env": b"TAG=7",
    }
    project = load_project(["/given/compose.yml"], environ={}, disk=MemoryDisk(given))
    assert project.services["a"].image == "x:7"
    assert project.services["a"].environment == {"A": "1"}
    assert set(project.services) == {"a", "b"}
    for text in (
        f"services: {{a: {{image: x, env_file: {secret}}}}}",
        f"services: {{a: {{image: x, label_file: {secret}}}}}",
        f"services: {{a: {{extends: {{file: {secret}, service: a}}}}}}",
        f"include: [{{path: more.yml, env_file: {secret}}}]",
        f"include: [{secret}]",
    ):
        files = MemoryDisk({**given, "/given/compose.yml": text.encode()})
        with pytest.raises(ComposeErrors, match="not among the uploaded files"):
            load_project(["/given/compose.yml"], environ={}, disk=files)
    config = f"services: {{a: {{image: x, configs: [c]}}}}\nconfigs: {{c: {{file: {secret}}}}}"
    files = MemoryDisk({"/given/compose.yml": config.encode()})
    content = load_project(["/given/compose.yml"], environ={}, disk=files).contents["config", "c"]
    assert content.data == b""
    assert "not among" in content.missing

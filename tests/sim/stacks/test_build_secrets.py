"""The cluster does not store a secret that only builds use, and a deploy names one that it has stored before."""

from pathlib import Path

import pytest

PROJECT = """
name: app
services:
  web:
    build:
      context: "https://git.invalid/w.git"
      args: {CODE: v1, STAGE: "", SECONDS: "1"}
      secrets: [%s]
    image: app-web
    secrets: [shared]
secrets:
  token: {environment: TOKEN}
  shared: {environment: TOKEN}
"""


@pytest.fixture(params=["stack deploy", "compose up -d"])
def deploy(request, terminal, monkeypatch):
    monkeypatch.setenv("TOKEN", "confidential")
    Path("app").mkdir()  # in the directory of the stack `shop`, it would count as a copy
    monkeypatch.chdir("app")

    def run(build_secrets: str) -> str:
        Path("compose.yml").write_text(PROJECT % build_secrets)
        result = terminal.run(request.param)
        assert result.code == 0, result.text
        return result.text

    return run


def test_only_the_secret_that_a_service_mounts_is_stored(terminal, deploy):
    assert "secret rm" not in deploy("token, shared")
    stored = terminal.run("secret ls").text
    assert "app_shared" in stored
    assert "app_token" not in stored


def test_a_stored_copy_is_reported_until_it_is_removed(terminal, deploy):
    deploy("shared")
    assert "pyswarm secret rm app_token" in deploy("token")
    assert terminal.run("secret rm app_token").code == 0
    assert "app_token" not in deploy("token")

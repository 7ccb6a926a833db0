"""`compose config` prints the text that scripts expect from Docker Compose."""

import logging
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from cli.main import run
from compose.load import load_project
from compose.project import render
from deployer.projects import watch

COMPOSE = """
name: shop
services:
  web: {image: "web:${WEB_TAG:-2}", ports: ["127.0.0.1:81:90"], models: [chat]}
models: {chat: {model: ai/small}}
"""
PORTS = """\
    ports:
      - mode: ingress
        host_ip: "127.0.0.1"
        target: 90
        published: "81"
        protocol: tcp
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("compose.yml").write_text(COMPOSE)


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("config", "    image: web:2\n"),
        ("config", PORTS),
        ("config --no-interpolate web", "    image: web:${WEB_TAG:-2}\n"),
        ("config --variables --format yaml", '    defaultvalue: "2"\n'),
        ("config --models", "ai/small\n"),
        ("--verbose --no-ansi --compatibility --insecure-registry localhost config --services", "web\n"),
        ("-v", "pyswarm compose version "),
    ],
)
def test_output(command, text, capfd):
    assert run(["compose", *command.split()]) == 0
    assert text in capfd.readouterr().out


def test_verbose_enables_the_debug_messages_of_watch(caplog):
    caplog.set_level(logging.WARNING, "deployer.projects")  # and restores the level afterwards
    assert run(["compose", "config", "-q"]) == 0
    assert not watch.log.isEnabledFor(logging.DEBUG)
    assert run(["compose", "--verbose", "config", "-q"]) == 0
    assert watch.log.isEnabledFor(logging.DEBUG)


@given(st.text("an1.:-=${}#, \n'"))
def test_any_text_is_read_back_unchanged(text):
    document = {"x-values": [text, {text: [text]}]}
    assert yaml.safe_load(render(document, "yaml")) == document


def test_an_included_secret_reads_the_variables_of_its_include():
    Path("compose.yml").write_text(
        "include: [{path: db.yml, env_file: db.env}]\nsecrets: {outer: {environment: WORD}}"
    )
    Path("db.yml").write_text("secrets: {inner: {environment: WORD}}")
    Path("db.env").write_text("WORD=included")
    contents = load_project([], environ={}).contents
    assert contents["secret", "inner"].data == b"included"
    assert contents["secret", "outer"].missing
    assert load_project([], environ={"WORD": "shell"}).contents["secret", "inner"].data == b"shell"

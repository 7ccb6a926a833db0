"""Files and standard input give the clean text, or an error that names the cause."""

import io
import sys

import pytest

from cli.commands.backup import read_passphrase
from cli.commands.swarm import _read_ui_flags
from cli.parsing import text_input
from manager.store import backup
from node_admin import state_backups
from pyswarm.errors import Invalid
from pyswarm.images.dockerignore import included_names


def pipe(monkeypatch, data):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data), "ascii"))


def test_a_piped_password_loses_only_its_byte_order_mark_and_line_end(monkeypatch):
    pipe(monkeypatch, "\ufeff wörd \r\nnext\n".encode())
    assert [text_input.read_stdin_line(), text_input.read_stdin_line()] == [" wörd ", "next"]


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16", "utf-16-le"])
def test_another_encoding_is_refused(monkeypatch, tmp_path, encoding):
    data = "wörd\n".encode(encoding)
    pipe(monkeypatch, data)
    with pytest.raises(Invalid, match=r"standard input .*: save it as UTF-8"):
        text_input.read_stdin_line()
    (tmp_path / "key").write_bytes(data)
    with pytest.raises(Invalid, match=r"--passphrase-file: .*/key .*: save it as UTF-8"):
        read_passphrase(tmp_path / "key")
    (tmp_path / "cert").write_text("certificate")
    flags = {"ui_domain": "", "ui_addr": "", "ui_cert": tmp_path / "cert", "ui_key": tmp_path / "key"}
    with pytest.raises(Invalid, match=r"--ui-key: .*/key .*: save it as UTF-8"):
        _read_ui_flags(flags)


@pytest.mark.parametrize("made_with", ["word", "\ufeffword"])
def test_a_passphrase_file_with_a_byte_order_mark_opens_new_and_old_backups(tmp_path, made_with):
    (tmp_path / "key").write_text("word\r\n", "utf-8-sig")
    backup.save(backup.Backup(0.0, 1, ()), tmp_path / "backup", made_with)
    assert read_passphrase(tmp_path / "key") == "word"
    assert state_backups.passphrase_of(tmp_path / "backup", "word") == made_with


def test_an_ignore_file_in_utf16_is_refused_instead_of_excluding_nothing(tmp_path):
    (tmp_path / ".dockerignore").write_text(".env\n", "utf-16")
    with pytest.raises(Invalid, match=r"\.dockerignore .*: save it as UTF-8"):
        list(included_names(tmp_path, tmp_path / ".dockerignore"))

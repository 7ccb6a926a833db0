"""A backup secret may be written for a shell."""

from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.errors import Invalid
from pyswarm.restic.repository import Repository, run_restic
from pyswarm.rules.backups.secret_file import check_new_password, decode, value_warnings
from pyswarm.rules.volumes.backup_rules import data_secret

REPOSITORY = Repository(to="/b", secret='export RESTIC_PASSWORD="p w"\n export  AWS_ACCESS_KEY_ID=a"\n')


def test_export_is_skipped_and_quotes_stay_with_a_warning():
    assert REPOSITORY.environment(Path())["RESTIC_PASSWORD"] == '"p w"'
    assert data_secret(REPOSITORY.secret) == data_secret(REPOSITORY.secret.replace("export", ""))
    assert "around RESTIC_PASSWORD in" in value_warnings(REPOSITORY.secret)[0]


@pytest.mark.parametrize(
    ("written", "password", "cause"),
    [
        (b"word  # in the safe", "word  # in the safe", "comment"),
        (b"'word'", "'word'", "quotes"),
        (b" word", " word", "space"),
        (b"w\xf6rd", "w\ufffdrd", "not UTF-8"),
    ],
)
def test_an_unclear_password_opens_its_backups_but_starts_no_new_ones(written, password, cause):
    secret = decode(b"RESTIC_PASSWORD=" + written)
    assert Repository(to="/b", secret=secret).environment(Path())["RESTIC_PASSWORD"] == password
    assert cause in value_warnings(secret)[0]
    with pytest.raises(Invalid, match="would not open"):
        check_new_password(secret)


def test_a_plain_password_from_windows_is_accepted():
    secret = decode(b"\xef\xbb\xbf# caf\xe9\r\nRESTIC_PASSWORD=it's a#1 w\xc3\xb6rd\r\n")
    check_new_password(secret)
    assert value_warnings(secret) == []
    assert Repository(to="/b", secret=secret).environment(Path())["RESTIC_PASSWORD"] == "it's a#1 wörd"


def test_a_secret_in_utf16_is_refused_with_the_cause():
    with pytest.raises(Invalid, match="save it as UTF-8"):
        value_warnings(decode("RESTIC_PASSWORD=word".encode("utf-16")))


def test_a_node_refuses_lines_that_the_leader_has_not_checked():
    with pytest.raises(Invalid, match="line 1"):
        replace(REPOSITORY, volume="data").environment(Path())


@pytest.mark.parametrize(
    ("line", "options"), [("", []), ("RESTIC_S3_BUCKET_LOOKUP=dns", ["--option=s3.bucket-lookup=dns"])]
)
async def test_a_line_chooses_how_restic_addresses_a_bucket(line, options, tmp_path, monkeypatch):
    (tmp_path / "restic").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "restic").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    repository = Repository(to="/b", secret=data_secret(f"RESTIC_PASSWORD=word\n{line}"))
    arguments = await run_restic(repository, tmp_path, tmp_path, "snapshots")
    assert arguments.split() == ["--quiet", *options, "snapshots"]

"""A backup secret may be written for a shell."""

from dataclasses import replace
from pathlib import Path

import pytest

from pyswarm.backups.restic import Repository
from pyswarm.backups.secret_file import quote_warning
from pyswarm.backups.volume_rules import data_secret
from pyswarm.errors import Invalid

REPOSITORY = Repository(to="/b", secret='export RESTIC_PASSWORD="p w"\n export  AWS_ACCESS_KEY_ID=a"\n')


def test_export_is_skipped_and_quotes_stay_with_a_warning():
    assert REPOSITORY.environment(Path())["RESTIC_PASSWORD"] == '"p w"'
    assert data_secret(REPOSITORY.secret) == data_secret(REPOSITORY.secret.replace("export", ""))
    assert "around RESTIC_PASSWORD in" in quote_warning(REPOSITORY.secret)


def test_a_node_refuses_lines_that_an_older_leader_has_not_checked():
    with pytest.raises(Invalid, match="line 1"):
        replace(REPOSITORY, volume="data").environment(Path())

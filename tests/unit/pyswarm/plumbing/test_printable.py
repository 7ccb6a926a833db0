"""Cleaning removes whole escape sequences, and leaves ordinary text in any script alone."""

import pytest

from manager.releases.deploys import one_line as commit_subject
from pyswarm.plumbing.printable import plain


@pytest.mark.parametrize("clean", [plain, commit_subject])
@pytest.mark.parametrize("text", ["Größe 👩\u200d💻", "می\u200cخواهم", "prêt\u00a0!"])
def test_joiners_and_spaces_stay(clean, text) -> None:
    assert clean(text) == text


@pytest.mark.parametrize("clean", [plain, commit_subject])
@pytest.mark.parametrize("sequence", ["\x1b[2J", "\x1b(B\x1b[m"])
def test_a_sequence_leaves_no_debris(clean, sequence) -> None:
    assert clean(f"do{sequence}ne") == "done"

"""The masking of known values in containers' output."""

import hashlib
import json
from urllib.parse import quote, quote_plus

import pytest

from pyswarm.rules.masking import Masker

ODD = 'p@ss w/ö"rd&(1)'
KEY = "-----BEGIN KEY-----\nAAAAB3NzaC1yc2E\nZm9vYmFyYmF6cXV4\n-----END KEY-----\n"
LONG = "".join(map(str, range(300)))


@pytest.mark.parametrize(
    ("secret", "text", "masked"),
    [
        ("hunter2\n", "is hunter2, hunter2!", "is ***, ***!"),
        (KEY, KEY, "***\n" * 4),
        (KEY, "key: Zm9vYmFyYmF6cXV4\r\n", "key: ***\r\n"),
        ("ab\ncd\nef", json.dumps("ab\ncd\nef"), '"***"'),
        ("USER=app\nTOKEN='tok-12345'\n", "app sent tok-12345", "app sent ***"),
        ('{"id": 1, "key": "k-123456"}', "bad key k-123456", "bad key ***"),
        ("postgres://app:s3%40cret@db/app", "app s3@cret s3%40cret", "app *** ***"),
        (ODD, f"{quote(ODD)} {quote(ODD, safe='')} {quote_plus(ODD)}", "*** *** ***"),
        (ODD, json.dumps(ODD) + json.dumps(ODD, ensure_ascii=False), '"***""***"'),
        (LONG, f"<{LONG}>", "<***>"),
        ("true", "true", "true"),
        ("production\n", "in production", "in production"),
    ],
)
def test_a_secret_is_masked_in_its_usual_forms(secret: str, text: str, masked: str) -> None:
    assert Masker([secret.encode()]).mask_text(text) == masked


def test_binary_data_is_masked() -> None:
    assert Masker([b"\xff\x00\xfe[a-z]+"]).mask(b"\xfd\xff\x00\xfe[a-z]+\xfd") == b"\xfd***\xfd"


def test_a_value_that_begins_another_does_not_uncover_its_end() -> None:
    assert Masker([b"secret-1", b"secret-1-and-more"]).mask(b"secret-1-and-more") == b"***"


def test_a_variable_needs_more_characters_than_a_password_in_it() -> None:
    masker = Masker(variables=["app_db", "sk-12345", "redis://:abc123@cache"])
    assert masker.mask_text("app_db sk-12345 abc123") == "app_db *** ***"


def test_a_large_secret_is_masked_but_not_a_text_that_only_begins_like_one_of_its_lines() -> None:
    lines = [hashlib.sha256(b"%d" % number).hexdigest() for number in range(1000)]
    masker = Masker(["\n".join(lines).encode()])
    assert masker.mask_text(" ".join(lines)) == " ".join(["***"] * 1000)
    assert (
        masker.mask_text(f"{lines[0][:50]}{lines[1]} {lines[2][:50]}")
        == f"{lines[0][:50]}*** {lines[2][:50]}"
    )

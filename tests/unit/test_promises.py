"""`make static` notices each way in which the table of promises can become false."""

import pytest

from tests.promises import problems

README = """
## Features

- **[Backups](b.md)** that
  survive a kill.

![A picture](p.png)

## Other

[Manual](m.md)
"""
PAGE = """
## Promises

| Promise | Test |
|---|---|
| Backups: to S3 | `e2e/test_b.py::test_s3` |
| That survive a kill | `e2e/test_b.py::test_kill[one]` |
"""
IN_CI = ["tests/e2e/test_b.py::test_s3[a]", "tests/e2e/test_b.py::test_kill[one]"]


@pytest.mark.parametrize(
    ("readme", "in_ci", "expected"),
    [
        (README, IN_CI, []),
        (README.replace("a kill", "a crash"), IN_CI, ["the README does not say 'That survive a kill'"]),
        (README.replace("- ", "- [Jobs](j.md), "), IN_CI, ["the README's feature 'Jobs' has no row"]),
        (README, IN_CI[1:], ["CI runs no real-cluster test tests/e2e/test_b.py::test_s3"]),
        (
            README,
            [IN_CI[0], "tests/e2e/test_b.py::test_kill[two]"],
            ["CI runs no real-cluster test tests/e2e/test_b.py::test_kill[one]"],
        ),
    ],
)
def test_a_false_table_is_reported(readme, in_ci, expected):
    assert list(problems(readme, PAGE, in_ci)) == expected

"""Finds the lines of an app that have to change before it works in production."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from compose.starter.clues import Code, Line, Uses, match_all
from compose.starter.rows import Driver, EditRule, Store
from compose.starter.variables import find_read_names, reads_address

_WITH_POSTGRESQL = EditRule(
    Line(r"ssl_require *= *True|sslmode\W{1,4}require|\bssl: *(true|\{)"),
    "The stack's PostgreSQL has no TLS, because only the stack's private network reaches it. Remove this demand.",
)
_WITHOUT_DOMAIN = EditRule(
    Line(r"SECURE_SSL_REDIRECT *= *True|force_ssl *= *true"),
    "This needs HTTPS, which the app gets only with a domain. Give it one, or turn this off.",
)
_OTHER_DATABASE = EditRule(
    Uses(
        r"mysql2?|mysqlclient|pymysql|mariadb|trilogy|myxql|mongo(db|ose|id)|pymongo|.*/(mysql|mongo-driver.*)"
    ),
    "The Compose file has no MySQL or MongoDB. If the app needs one, add a service, and give the app its address.",
)


@dataclass(frozen=True, slots=True)
class Edit:
    """It does not quote the line, which may hold a password."""

    file: str
    line: int | None
    advice: str
    code: str | None = None


def find_edits(
    rules: Sequence[EditRule], drivers: Collection[Driver], code: Code, *, has_domain: bool
) -> Sequence[Edit]:
    general = [_OTHER_DATABASE, *([] if has_domain else [_WITHOUT_DOMAIN])]
    if any(driver.store is Store.POSTGRESQL for driver in drivers):
        general.append(_WITH_POSTGRESQL)
    edits = [edit for rule in (*rules, *general) for edit in _apply(rule, code)]
    read_names = find_read_names(code)
    for driver in drivers:
        if not reads_address(driver.store, read_names):
            edits += next(filter(None, (_apply(rule, code) for rule in driver.edits)), ())
    edits = sorted(dict.fromkeys(edits), key=lambda edit: (edit.file, edit.line or 0))
    return [*edits, *_find_missing_imports(edits, code)]


def _apply(rule: EditRule, code: Code) -> list[Edit]:
    if match_all(rule.when, code) is None:
        return []
    return [Edit(place.file, place.line, rule.advice, rule.code) for place in rule.place.find(code)]


def _find_missing_imports(edits: Iterable[Edit], code: Code) -> Iterable[Edit]:
    files = (edit.file for edit in edits if edit.file.endswith(".py") and "os." in (edit.code or ""))
    for file in dict.fromkeys(files):
        if not any(code.tree.search([file], r"^import (\w+, *)*os\b(?! as)")):
            first = next(code.tree.search([file], r"^(import|from) (?!__future__)"), None)
            yield Edit(file, first.line if first else 1, "The edits of this file need:", "import os")

"""Finds the lines of an app that have to change before it works in production."""

import math
import re
from collections.abc import Iterable, Iterator, Mapping

from compose.starter.clues import Code, Line, Uses, match_all
from compose.starter.commands import Command
from compose.starter.plan import Edit
from compose.starter.recognition import App
from compose.starter.rows import SQLITE_DIRECTORY, Driver, EditRule, Store
from compose.starter.source_tree import Evidence
from compose.starter.variables import reads_address

_WITH_DATABASE = EditRule(
    Line(r"ssl(_require *= *True|mode\W{1,4}require|: *(true|\{))", beside="DATABASE|Pool|[Pp]ostgres"),
    "The stack's database has no TLS, because nothing outside the stack reaches it. Do not demand it.",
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
_UNFIT_COMMANDS = {
    r"\brunserver\b|\bflask run\b|--reload\b": "This is a server for development. Start one for production instead.",
    r"\b(bun|deno) ": "The image has only Node.js. Start the app with it, or change the Dockerfile's base images.",
    r"^streamlit (?!.*port)": "Streamlit does not read PORT. Add --server.port $PORT.",
}


def find_edits(
    app: App, drivers: Mapping[Driver, Evidence], commands: Iterable[Command], *, has_domain: bool
) -> list[Edit]:
    rules = [*app.runtime.edits, _OTHER_DATABASE]
    if not has_domain:
        rules.append(_WITHOUT_DOMAIN)
    if any(driver.store is not Store.REDIS for driver in drivers):
        rules.append(_WITH_DATABASE)
    edits = [
        Edit(place.file, place.line, rule.advice, rule.code)
        for rule in rules
        for place in _find(rule, app.code)
    ]
    for driver, place in drivers.items():
        if driver.edits and not reads_address(driver.store, app.read_variables):
            edits += _connect(driver, place, app.code)
    if not app.dockerfile:
        edits += _check_commands(commands)
    return [*dict.fromkeys(edits), *_find_missing_imports(edits, app.code)]


def order_edits(edits: Iterable[Edit]) -> list[Edit]:
    """Each file's edits go from its end to its start, so that making one shifts no line of the next."""
    return sorted(edits, key=lambda edit: (edit.file, -(edit.line or math.inf)))


def _find(rule: EditRule, code: Code) -> list[Evidence]:
    return [*rule.place.find(code)] if match_all(rule.when, code) else []


def _connect(driver: Driver, declared: Evidence, code: Code) -> list[Edit]:
    """Return the edits for an app that reads none of a store's variables."""
    for rule in driver.edits:
        places = _find(rule, code)
        if len({place.groups.get("database") for place in places}) > 1:
            advice = f"Only files in {SQLITE_DIRECTORY} last. In production, give each database a path there."
            return [Edit(place.file, place.line, advice) for place in places]
        if places:
            return [Edit(place.file, place.line, rule.advice, rule.code) for place in places]
    advice = f"No line seems to read {driver.store.variable}. Make the app connect to {driver.store} with it."
    return [Edit(declared.file, declared.line, advice)]


def _check_commands(commands: Iterable[Command]) -> Iterator[Edit]:
    """The new files hold a copy of each command, so the edit is theirs."""
    for command in commands:
        for pattern, advice in _UNFIT_COMMANDS.items():
            if re.search(pattern, command.line):
                yield Edit("Dockerfile", None, f"The command from {command.source} needs a change. {advice}")


def _find_missing_imports(edits: Iterable[Edit], code: Code) -> Iterator[Edit]:
    files = (edit.file for edit in edits if edit.file.endswith(".py") and "os." in (edit.code or ""))
    for file in dict.fromkeys(files):
        if not any(code.tree.search([file], r"^import (\w+, *)*os\b(?! as)")):
            first = next(code.tree.search([file], r"^(import|from) (?!__future__)"), None)
            yield Edit(file, first.line if first else 1, "The edits of this file need:", "import os")

"""Finds the environment variables that an app reads, and gives them their values for production."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from compose.starter.clues import Code, Line
from compose.starter.rows import PASSWORDS, SQLITE_FILE, Store

_NAME = r"(?P<name>[A-Z][A-Z0-9_]+)\b"
_READER = r"(?i:env|environ|getenv|get_env|lookupenv|config(?=\())(\.(get|fetch|str|list|url))?"
READ = rf"""\b{_READER}[.(\[=]\s*["']?{_NAME}"""
"""Matches how the languages and their libraries read a variable, such as `process.env.A` and `os.getenv("A")`."""
_READS = (Line(READ), Line(rf"""["']{_NAME}["'] in os\.environ"""), Line(rf"\$\{{?{_NAME}", "Procfile"))
_REQUIRED = Line(rf"""(environ\[|\b(env|config)\(|fetch_env!\()["']{_NAME}["'][])](?! *=)""")
_LISTED = Line(
    rf"^(export +)?{_NAME} *=",
    *(f".env{end}" for end in ("", ".example", ".sample", ".local", ".production")),
)
_NEVER_PASSED = (
    r"(\w+_)?DEBUG|FLASK_\w+|DJANGO_SETTINGS_MODULE|COMPOSE_\w+|NODE_ENV|PORT|HOST(NAME)?|PATH|HOME|USER"
)
"""Their values in `.env` or in the shell are for the developer's machine."""
_FOR_BROWSERS = r"(NEXT_PUBLIC|VITE|REACT_APP|PUBLIC|GATSBY|VUE_APP)_\w+"
"""A build writes these into the pages."""

_DATABASE = "(DB|DATABASE|SQL|POSTGRES(QL)?|PG)_?"
_DATABASE_URL = rf"(SQLALCHEMY_)?{_DATABASE}(UR[LI]|DSN|CONNECTION_STRING)|DIRECT_URL"
_DATABASE_PASSWORD = rf"{_DATABASE}PASS(WORD)?"
_SQLITE_PATH = "(DB|DATABASE|SQLITE(_DB)?)_(PATH|FILE(_?NAME)?)"
_REDIS_URL = "REDIS_UR[LI]|(CELERY_)?(BROKER_URL|RESULT_BACKEND)|CACHE_URL"
_ADDRESSES = {
    Store.POSTGRESQL: f"{_DATABASE_URL}|{_DATABASE_PASSWORD}",
    Store.SQLITE: f"{_DATABASE_URL}|{_SQLITE_PATH}",
    Store.REDIS: f"{_REDIS_URL}|REDIS_PASSWORD",
}
_SECRET_KEY = r"((DJANGO|FLASK|APP|JWT)_)?SECRET_KEY(_BASE)?|(SESSION|COOKIE|JWT|(NEXT|BETTER_)?AUTH)_SECRET"


@dataclass(frozen=True, slots=True)
class Variables:
    values: Mapping[str, str]
    """As a Compose file has them."""
    passed: Sequence[str]
    """Only the user knows their values."""
    for_browsers: Sequence[str]
    required: Collection[str]
    """The app does not start without these, so its build steps need them too."""

    @property
    def generated(self) -> Sequence[str]:
        return sorted({name for value in self.values.values() for name in re.findall(r"\$\{(\w+)}", value)})

    @property
    def placeholders(self) -> Mapping[str, str]:
        """The values for build steps that load the app's settings. No real secret gets into a build."""
        values = {**dict.fromkeys(sorted(self.required), "unused"), **self.values}
        return {
            name: re.sub(r"\$\{\w+}", "unused", value).replace(SQLITE_FILE, "/tmp/unused.db")
            for name, value in values.items()
        }


def find_read_names(code: Code) -> set[str]:
    return _find_names((*_READS, _LISTED), code)


def reads_address(store: Store, names: Iterable[str]) -> bool:
    """Return whether an app that reads these variables can connect to the stack's store."""
    return any(re.fullmatch(_ADDRESSES[store], name) for name in names)


def choose_variables(
    code: Code, also_read: Collection[str], urls: Mapping[Store, str], domain: str | None
) -> Variables:
    """`also_read` has the names that the framework reads, or that the app will read after its edits."""
    usual = ["REDIS_URL" if store is Store.REDIS else "DATABASE_URL" for store in urls]
    known = _list_known_values(urls, domain)
    values: dict[str, str] = {}
    for name in sorted({*find_read_names(code), *also_read, *usual}):
        if value := next((value for pattern, value in known.items() if re.fullmatch(pattern, name)), None):
            values[name] = value
        elif re.fullmatch(_SECRET_KEY, name):
            values[name] = f"${{STACK_{name}}}"

    required = _find_names([_REQUIRED], code)
    wanted = {
        *_find_names([_LISTED], code),
        *required,
        *(name for name in also_read if name.endswith("_KEY")),
    }
    unknown = sorted(name for name in wanted - values.keys() if not re.fullmatch(_NEVER_PASSED, name))
    for_browsers = [name for name in sorted(find_read_names(code)) if re.fullmatch(_FOR_BROWSERS, name)]
    return Variables(values, unknown, for_browsers, required.intersection(unknown))


def _find_names(clues: Iterable[Line], code: Code) -> set[str]:
    return {place.groups["name"] for clue in clues for place in clue.find(code)}


def _list_known_values(urls: Mapping[Store, str], domain: str | None) -> dict[str, str]:
    """Return the values that the stack provides, by a pattern for the names under which apps read them."""
    values = {
        "(DJANGO_)?ALLOWED_HOSTS": domain or "*",
        "(APP|FLASK|DJANGO)_ENV|ENVIRONMENT": "production",
        "DYNO": "web",  # apps from Heroku take it as the sign of production
    }
    if domain:
        values["PHX_HOST"] = domain
        values["(DJANGO_)?CSRF_TRUSTED_ORIGINS|ORIGIN|((NEXT|BETTER_)?AUTH|APP|SITE)_URL"] = (
            f"https://{domain}"
        )
    if url := urls.get(Store.POSTGRESQL):
        values |= {
            _DATABASE_URL: url,
            _DATABASE_PASSWORD: PASSWORDS["db"],
            f"{_DATABASE}(HOST(NAME)?|SERVER)": "db",
            f"{_DATABASE}PORT": "5432",
            f"{_DATABASE}(USER(NAME)?|NAME|DB|DATABASE)": "app",
            f"{_DATABASE}ENGINE": "django.db.backends.postgresql",
            **{f"{name.upper()}_DATABASE_URL": f"{url}_{name}" for name in ("cache", "queue", "cable")},
        }
    if url := urls.get(Store.SQLITE):
        values |= {_DATABASE_URL: url, _SQLITE_PATH: SQLITE_FILE}
    if url := urls.get(Store.REDIS):
        values |= {
            _REDIS_URL: url,
            "REDIS_PASSWORD": PASSWORDS["redis"],
            "REDIS_HOST": "redis",
            "REDIS_PORT": "6379",
        }
    return values

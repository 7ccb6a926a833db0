"""Finds the environment variables that an app reads, and gives them their values for production."""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from compose.starter.clues import Code, Line
from compose.starter.rows import PASSWORDS, SQLITE_FILE, Store

_NAME = r"(?P<name>[A-Z][A-Z0-9_]+)\b"
_READER = r"(env\w*|Env|ENV|configService|config(?=\())"
_READ = rf"""{_READER}(\.(get\w*(<\w+>)?|fetch|str|list|url))?(\.|[(\[=]\s*["']){_NAME}"""
"""Matches how the languages and their libraries read a variable, such as `process.env.A` and `os.getenv("A")`."""
_SETTINGS_FIELD = r"^    (?P<name>[A-Za-z]\w*): [^=\n]+"
_READS = (
    Line(_READ),
    Line(rf"""["']{_NAME}["'] in os\.environ"""),
    Line(rf"^[ \t]+{_NAME}: (z|Joi|v)\.", beside="env"),
    Line(rf"[{{,]\s*{_NAME}(?=[\w\s,]{{0,300}}\}} *= *process\.env)", beside=r"\} *= *process\.env"),
    Line(_SETTINGS_FIELD, beside=r"\(BaseSettings\)"),
    Line(rf"\$\{{?{_NAME}", "Procfile"),
)
_READ_BY_LIBRARIES = {
    "DATABASE_URL": Line(r"dj_database_url\.config\(|env\.db(_url)?\(|django_heroku\.settings"),
    "RQ_REDIS_URL": Line(r"\brq worker", "Procfile"),
}
_REQUIRED = (
    Line(
        rf"""(environ\[|\b(env|config)(\.int|\.str)?\(|fetch_env!\()["']{_NAME}["'][])](?! *=)""",
        beside="^(import|from) ",
    ),
    Line(rf"{_SETTINGS_FIELD}$", beside=r"\(BaseSettings\)"),
)
_ASSIGNMENT = rf"""^(export +)?{_NAME} *= *["']?(?P<value>.*?)["']?( +#.*)?[ \t]*$"""
_LISTED = Line(_ASSIGNMENT, ".env", ".env.example", ".env.sample", ".env.local", ".env.production")
_FOR_DEVELOPMENT = (
    r"localhost|127\.0\.0\.1|^(file|sqlite):|^(dev(elopment)?|local|test|true|secret|change.?(me|this))$"
)
_NEVER_PASSED = (
    r"(\w+_)?DEBUG|FLASK_RUN_\w+|DJANGO_SETTINGS_MODULE|COMPOSE_\w+|NODE_ENV|PORT|HOST(NAME)?|PATH|HOME|USER"
)
"""Their values in `.env` or in the shell are for the developer's machine."""
_FOR_BROWSERS = r"(NEXT_PUBLIC|VITE|REACT_APP|PUBLIC|GATSBY|VUE_APP)_\w+"
"""A build writes these into the pages."""

_DATABASE = "(DB|DATABASE|SQL|POSTGRES(QL)?|PG)_?"
_DATABASE_URL = rf"(SQLALCHEMY_)?{_DATABASE}(UR[LI]|DSN|CONNECTION_STRING)|DIRECT_URL"
_DATABASE_PASSWORD = rf"{_DATABASE}PASS(WORD)?"
_SQLITE_PATH = "(DB|DATABASE|SQLITE(_DB)?)_(PATH|LOCATION|FILE(_?NAME)?)"
_REDIS_URL = "REDIS_UR[LI]|(CELERY_)?(BROKER_URL|RESULT_BACKEND)|CACHE_URL"
_ADDRESSES = {
    Store.POSTGRESQL: f"{_DATABASE_URL}|{_DATABASE_PASSWORD}",
    Store.SQLITE: f"{_DATABASE_URL}|{_SQLITE_PATH}",
    Store.REDIS: f"{_REDIS_URL}|REDIS_PASSWORD",
}
_OWN_SECRET = (
    r"((DJANGO|FLASK|APP|SESSION|COOKIE|CSRF|JWT|ACCESS|REFRESH|TOKEN|AUTH|NEXTAUTH|BETTER|PAYLOAD)_)*"
    r"SECRET(_KEY(_BASE)?)?|APP_KEY"
)
"""The keys that an app signs with. Others, such as STRIPE_SECRET_KEY, come from a service and cannot be made up."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Variables:
    values: Mapping[str, str] = field(default_factory=dict[str, str])
    """As a Compose file has them."""
    passed: Sequence[str] = ()
    """Only the user knows their values."""
    build_arguments: Mapping[str, str | None]
    """None if the value is passed."""
    withheld: Sequence[str]
    """They are not passed, because `.env` would give production their values for development."""
    unset: Sequence[str] = ()
    """The app reads these too, and may have defaults for them."""
    required: Collection[str] = ()
    """The app may not load without these, so its build steps need them too."""

    @property
    def generated(self) -> Sequence[str]:
        return sorted({name for value in self.values.values() for name in re.findall(r"\$\{(\w+)}", value)})

    @property
    def placeholders(self) -> Mapping[str, str]:
        """The values for build steps that load the app's settings. No real secret gets into a build."""
        values = {
            **dict.fromkeys(sorted(self.required), "1"),
            **self.values,
        }  # 1 is also a number and a switch
        return {
            name: re.sub(r"\$\{\w+}", "unused", value).replace(SQLITE_FILE, "/tmp/unused.db")
            for name, value in values.items()
        }

    def with_values(self, values: Mapping[str, str]) -> Variables:
        passed = [name for name in self.passed if name not in values]
        unset = [name for name in self.unset if name not in values]
        return replace(self, values={**self.values, **values}, passed=passed, unset=unset)

    def for_site(self) -> Variables:
        withheld = [name for name in self.withheld if re.fullmatch(_FOR_BROWSERS, name)]
        return Variables(build_arguments=self.build_arguments, withheld=withheld)


def find_read_names(code: Code) -> set[str]:
    return _find_names(_READS, code) | {
        name for name, clue in _READ_BY_LIBRARIES.items() if any(clue.find(code))
    }


def find_names_in(lines: Iterable[str]) -> set[str]:
    return {match["name"] for line in lines for match in re.finditer(_READ, line)}


def reads_address(store: Store, names: Iterable[str]) -> bool:
    """Return whether an app that reads these variables can connect to the stack's store."""
    return any(re.fullmatch(_ADDRESSES[store], name) for name in names)


def choose_variables(
    code: Code, read: Collection[str], urls: Mapping[Store, str], domain: str | None
) -> Variables:
    """`read` has the names that the app and its framework read, once the edits are made."""
    listed = [*_LISTED.find(code)]
    listed_names = {place.groups["name"] for place in listed}
    names = sorted({*read, *listed_names, *(store.variable for store in urls)})
    known = _list_known_values(urls, domain)
    values: dict[str, str] = {}
    for name in names:
        if value := next((value for pattern, value in known.items() if re.fullmatch(pattern, name)), None):
            values[name] = value
        elif re.fullmatch(_OWN_SECRET, name):
            values[name] = f"${{STACK_{name}}}"

    required = _find_names(_REQUIRED, code) | {name for name in read if name.endswith(("_KEY", "_SECRET"))}
    for_browsers = {name for name in names if re.fullmatch(_FOR_BROWSERS, name)}
    # Browsers get these values anyway, so the Compose file may hold them.
    copied = {
        place.groups["name"]: place.groups["value"]
        for place in listed
        if place.file == ".env.production" and place.groups["name"] in for_browsers
    }
    local = {
        place.groups["name"] for place in listed if re.search(_FOR_DEVELOPMENT, place.groups["value"], re.I)
    }
    wanted = (listed_names | required | for_browsers) - values.keys() - copied.keys()
    unknown = sorted(name for name in wanted if not re.fullmatch(_NEVER_PASSED, name))
    passed = [name for name in unknown if name not in local]
    return Variables(
        values=values,
        passed=passed,
        build_arguments={**{name: None for name in passed if name in for_browsers}, **copied},
        withheld=[name for name in unknown if name in local],
        unset=sorted(
            name
            for name in set(read) - values.keys() - wanted - copied.keys()
            if not re.fullmatch(_NEVER_PASSED, name)
        ),
        required=required.intersection(unknown) - for_browsers,
    )


def _find_names(clues: Iterable[Line], code: Code) -> set[str]:
    return {place.groups["name"].upper() for clue in clues for place in clue.find(code)}


def _list_known_values(urls: Mapping[Store, str], domain: str | None) -> dict[str, str]:
    """Return the values that the stack provides, by a pattern for the names under which apps read them."""
    values = {
        "(DJANGO_)?ALLOWED_HOSTS": domain or "*",
        "((APP|FLASK|DJANGO)_)?ENV(IRONMENT)?": "production",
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
            "RQ_REDIS_URL": url,
            "REDIS_PORT": "6379",
        }
    return values

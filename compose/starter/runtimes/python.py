"""Python projects."""

from compose.starter.clues import File, Line, PinnedBelow, Uses, Without
from compose.starter.manifests import REQUIREMENTS, read_python_manifests
from compose.starter.rows import (
    REDIS_URL,
    SQLITE_FILE,
    UNBUILT_ASSETS,
    Ceiling,
    Directory,
    Driver,
    EditRule,
    Framework,
    Installer,
    Library,
    Runtime,
    Setting,
    Step,
    Store,
    postgresql_url,
)

_UV_SYNC = "uv sync --frozen --no-dev --inexact --active --python python"
_UV_SETTINGS = {"UV_COMPILE_BYTECODE": "1", "UV_LINK_MODE": "copy"}
_GET = "pip install --no-cache-dir --root-user-action ignore"

_INSTALLERS = [
    Installer(
        "uv",
        [File("uv.lock")],
        setup=f"{_GET} uv",
        install=f"{_UV_SYNC} --no-install-workspace",
        finish=_UV_SYNC,
        files=["pyproject.toml", "uv.lock", "uv.toml"],
        environment=_UV_SETTINGS,
    ),
    Installer(
        "Poetry",
        [Line(r"^\[tool\.poetry|^\[\[package]]|poetry\.core", "poetry.lock", "pyproject.toml")],
        setup=f"{_GET} poetry",
        install="poetry install --only main --no-root --compile",
        files=["pyproject.toml", "poetry.lock"],
    ),
    Installer("pip", [File(*REQUIREMENTS)], install="pip install -r {path}", files=["requirements.txt"]),
    Installer(
        "uv, without a lock file",
        [Line(r"^\[project]", "pyproject.toml")],
        setup=f"{_GET} uv",
        install="uv pip install --python python -r pyproject.toml",
        files=["pyproject.toml"],
        environment=_UV_SETTINGS,
    ),
]

_FIRST_RELEASES = {
    "aiohttp": ("3.8.2", "3.9.0", "3.10.5", "3.13.0"),
    "asyncpg": ("0.27.0", "0.29.0", "0.30.0", "0.31.0"),
    "cffi": ("1.15.1", "1.16.0", "1.17.0", "2.0.0"),
    "django": ("4.1.3", "4.2.8", "5.1.3", "5.2.8"),
    "greenlet": ("1.1.3", "3.0.0", "3.1.0", "3.2.3"),
    "gunicorn": ("0", "21.0.0", "21.0.0", "21.0.0"),
    "lxml": ("4.9.1", "4.9.3", "5.3.0", "6.0.1"),
    "markupsafe": ("2.1.2", "2.1.3", "3.0.0", "3.0.3"),
    "numpy": ("1.23.2", "1.26.0", "2.1.0", "2.3.2"),
    "pandas": ("1.5.0", "2.1.1", "2.2.3", "2.3.3"),
    "pillow": ("9.2.0", "10.0.0", "10.4.0", "11.3.0"),
    "psycopg": ("3.1.4", "3.1.12", "3.2.2", "3.2.10"),
    "psycopg2": ("2.9.5", "2.9.9", "2.9.10", "2.9.11"),
    "psycopg2-binary": ("2.9.5", "2.9.9", "2.9.10", "2.9.11"),
    "pydantic": ("1.10.0", "2.0.0", "2.8.0", "2.12.0"),
    "pyyaml": ("6.0", "6.0.1", "6.0.2", "6.0.3"),
    "sqlalchemy": ("1.4.0", "1.4.0", "2.0.31", "2.0.41"),
    "uvloop": ("0.17.0", "0.18.0", "0.21.0", "0.22.1"),
    "werkzeug": ("0", "0", "0", "2.3.7"),
}
"""The first release of common packages for Python 3.11, 3.12, 3.13 and 3.14. For a compiled one, that has a wheel."""
_CEILINGS = [
    Ceiling([PinnedBelow({name: releases[index] for name, releases in _FIRST_RELEASES.items()})], version)
    for index, version in enumerate(("3.10", "3.11", "3.12", "3.13"))
]

_DJANGO = Line("DJANGO_SETTINGS_MODULE", "**/manage.py")
_SETTINGS = (
    "**/settings.py",
    *(f"**/settings/{name}.py" for name in ("__init__", "base", "common", "prod*")),
)
_GUNICORN, _UVICORN = "gunicorn --bind 0.0.0.0:$PORT --threads 8", "uvicorn --host 0.0.0.0 --port $PORT"
_FACTORY = r"(create|make|get)_app(lication)?"


def _list_app_clues(constructor: str) -> list[Line]:
    """Return the clues for the `app` that a server loads, the most certain first. A factory's ends in `()`."""
    return [
        Line(rf"^(?P<app>app|application)(: *\w+)? *= *({constructor}|{_FACTORY})\("),
        Line(rf"^(?P<app>\w+)(: *\w+)? *= *{constructor}\("),
        Line(rf"^def (?P<app>{_FACTORY})\("),
    ]


*_FASTAPI_APPS, _FASTAPI_FACTORY = _list_app_clues(r"(fastapi\.)?FastAPI")
*_FLASK_APPS, _FLASK_FACTORY = _list_app_clues(r"(flask\.)?Flask")
_FASTAPI, _FLASK = Uses("fastapi(-slim)?"), Uses("flask(-.*)?")

_FRAMEWORKS = [
    Framework("Django", [Line(r"^application *=", "**/wsgi.py"), _DJANGO], f"{_GUNICORN} {{module}}"),
    *(Framework("FastAPI", [app, _FASTAPI], f"{_UVICORN} {{module}}:{{app}}") for app in _FASTAPI_APPS),
    Framework("FastAPI", [_FASTAPI_FACTORY, _FASTAPI], f"{_UVICORN} --factory {{module}}:{{app}}"),
    *(Framework("Flask", [app, _FLASK], f"{_GUNICORN} {{module}}:{{app}}") for app in _FLASK_APPS),
    Framework("Flask", [_FLASK_FACTORY, _FLASK], f"{_GUNICORN} '{{module}}:{{app}}()'"),
    Framework("MkDocs", [File("mkdocs.yml"), Uses("mkdocs.*")], site="site"),
]

_DJANGO_DATABASES = Line(r"^DATABASES\b", *_SETTINGS)


def _list_django_edits(code: str) -> list[EditRule]:
    advice = "Use the stack's database. Below this setting, add:"
    return [EditRule(_DJANGO_DATABASES, advice, code)]


_DJANGO_POSTGRESQL = _list_django_edits("""\
if "DB_HOST" in os.environ:
    DATABASES["default"] = {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["DB_HOST"],
        "NAME": os.environ["DB_NAME"],
        "USER": os.environ["DB_USER"],
        "PASSWORD": os.environ["DB_PASSWORD"],
    }""")
_DJANGO_SQLITE = _list_django_edits(
    'DATABASES["default"]["NAME"] = os.environ.get("DATABASE_PATH", DATABASES["default"]["NAME"])'
)
_READ_URL = EditRule(
    Line(r"""["'](postgres(ql)?|sqlite)(\+\w+)?://"""),
    "Use the stack's database. Put this before the address:",
    'os.environ.get("DATABASE_URL") or',
)
_READ_POSTGRESQL = [
    _READ_URL,
    EditRule(
        Line(r"(psycopg2?|asyncpg)\.(connect|create_pool)\("),
        "Use the stack's database. Connect with only this argument:",
        'os.environ["DATABASE_URL"]',
    ),
]
_READ_SQLITE = [
    _READ_URL,
    EditRule(
        Line(r"""["'][^"'\s]*?(?P<database>[\w-]+)\.(db|sqlite3?)["']"""),
        "Only a database in the volume lasts. Put this before the whole path:",
        'os.environ.get("DATABASE_PATH") or',
    ),
]
_POSTGRESQL = Uses(r"psycopg2?(-binary)?|asyncpg|.*\[(postgres|postgresql.*|asyncpg)]")
_SQLALCHEMY = Uses("(flask-)?sqlalchemy|sqlmodel")
_SQLITE_URL = f"sqlite:///{SQLITE_FILE}"

_DRIVERS = [
    Driver(Store.POSTGRESQL, [_POSTGRESQL, _DJANGO], postgresql_url(), _DJANGO_POSTGRESQL),
    Driver(
        Store.POSTGRESQL,
        [Uses(r"(.*\[)?asyncpg]?"), _SQLALCHEMY],
        postgresql_url("postgresql+asyncpg"),
        _READ_POSTGRESQL,
    ),
    Driver(
        Store.POSTGRESQL,
        [Uses("psycopg"), _SQLALCHEMY],
        postgresql_url("postgresql+psycopg"),
        _READ_POSTGRESQL,
    ),
    Driver(
        Store.POSTGRESQL,
        [Uses("psycopg2.*"), _SQLALCHEMY],
        postgresql_url("postgresql+psycopg2"),
        _READ_POSTGRESQL,
    ),
    Driver(Store.POSTGRESQL, [_POSTGRESQL], postgresql_url(), _READ_POSTGRESQL),
    Driver(Store.SQLITE, [Line("sqlite", *_SETTINGS), _DJANGO], _SQLITE_URL, _DJANGO_SQLITE),
    Driver(Store.SQLITE, [Line(r"sqlite\+aiosqlite:")], f"sqlite+aiosqlite:///{SQLITE_FILE}", _READ_SQLITE),
    Driver(
        Store.SQLITE, [Line(r"sqlite:///|^import (aio)?sqlite|SqliteDatabase")], _SQLITE_URL, _READ_SQLITE
    ),
    Driver(
        Store.SQLITE, [_SQLALCHEMY, Without(Uses(".*(mysql|maria|odbc|oracle).*"))], _SQLITE_URL, _READ_SQLITE
    ),
    Driver(
        Store.REDIS,
        [Uses(r"redis|rq|arq|(django|flask|channels)-(redis|rq)|.*\[redis]")],
        REDIS_URL,
        [
            EditRule(
                Line(r"""["']redis://"""),
                "Use the stack's Redis. Put this before the address:",
                'os.environ.get("REDIS_URL") or',
            ),
            EditRule(
                Line(r"Redis\("),
                "Use the stack's Redis. Connect with:",
                'Redis.from_url(os.environ["REDIS_URL"])',
            ),
        ],
    ),
]

_OPEN_HOSTS = Line(r"""^ *ALLOWED_HOSTS.*(["']\*["']|env|config\()""", *_SETTINGS)
_STATIC_FILES = Line(r"django\.contrib\.staticfiles", *_SETTINGS)

_PRODUCTION_SETTINGS = File("**/settings/prod*.py")
_MEDIA_ROOT = Line(r"^MEDIA_ROOT\b", *_SETTINGS)
_READ_HOSTS = 'ALLOWED_HOSTS = os.environ.get("ALLOWED_HOSTS", "localhost,127.0.0.1").split(",")'
_STARTS_ITSELF = Line(r"^web: *python3? \S+\.py *$", "Procfile")

_EDITS = [
    EditRule(
        Line(r"^(app\.debug|    (?i:debug): *bool) *= *True|DEBUG *= *\(bool, *True"),
        "Error pages would show visitors your code and settings. Make this False.",
    ),
    EditRule(
        Line(r"\.run\((?![^)]*host)|\.run\([^)]*debug *= *True", beside=r"Flask\(|uvicorn"),
        "The Procfile starts this server. Leave out debug, and pass:",
        'host="0.0.0.0", port=int(os.environ.get("PORT", 8000))',
        when=[_STARTS_ITSELF],
    ),
    EditRule(
        Line(r"^if __name__.*\n(.*\n){0,5}?.*(create_all|init_db|create_tables)\("),
        "The server imports this file, so this block never runs. Move the creation of the tables above it.",
        when=[Without(_STARTS_ITSELF)],
    ),
    EditRule(
        Line(r"DJANGO_SETTINGS_MODULE.*\.(dev|development|local)\b", "**/wsgi.py"),
        "These settings are for development. Add a production.py beside them, and name it here and in manage.py.",
        when=[Without(_PRODUCTION_SETTINGS)],
    ),
    EditRule(
        _PRODUCTION_SETTINGS,
        "Production has no secret key. Add:",
        'SECRET_KEY = os.environ["SECRET_KEY"]',
        when=[_DJANGO, Without(Line("SECRET_KEY", *_SETTINGS))],
    ),
    EditRule(
        _PRODUCTION_SETTINGS,
        "Django refuses the app's address. Add:",
        _READ_HOSTS,
        when=[_DJANGO, Without(Line("ALLOWED_HOSTS", *_SETTINGS))],
    ),
    EditRule(
        _MEDIA_ROOT,
        "Only uploads in the volume last. Below this setting, add:",
        'MEDIA_ROOT = os.environ.get("MEDIA_ROOT", MEDIA_ROOT)',
    ),
    EditRule(
        Line(r"\bstatic\(\s*settings\.MEDIA_URL", "**/urls.py"),
        "This serves uploads only with DEBUG. If all of them are public, add at the end of the file:",
        "from django.urls import re_path\nfrom django.views.static import serve\n"
        'urlpatterns.insert(0, re_path(r"^media/(?P<path>.*)", serve, {"document_root": settings.MEDIA_ROOT}))',
    ),
    EditRule(
        Uses("celery|rq|django-rq|arq|dramatiq|huey"),
        "No service runs this queue's worker. Add one to compose.yml: a copy of web, with the worker's command.",
        when=[Without(Line("celery|rq|dramatiq|huey|worker", "Procfile"))],
    ),
    EditRule(
        Uses("channels"),
        "Gunicorn serves no WebSockets. Make the Dockerfile's CMD an ASGI server, such as Daphne.",
        when=[Without(File("Procfile"))],
    ),
    *(
        EditRule(
            Line(rf"""command\(["']{name}["']""", beside="flask"),
            "Nothing runs this command, as it may erase data. To create the tables, once:",
            f"pyswarm deploy --detach && pyswarm stack run web -- flask {name}",
        )
        for name in ("init-db", "init_db", "initdb", "create-db", "create_db")
    ),
    EditRule(
        Line(r"^\w+ *= *SQLAlchemy\(|^(\w+ *= *declarative_base\(|class \w+\(DeclarativeBase)"),
        "Nothing seems to create the tables in the new database. Add migrations, or call create_all() at the start.",
        when=[Without(Line("create_all")), Without(Uses("alembic|flask-migrate"))],
    ),
    EditRule(
        Line(r"^RUN .*collectstatic", "Dockerfile"),
        "This runs with other settings than production. Before the command, set SECRET_KEY=unused, and "
        "DJANGO_SETTINGS_MODULE as in compose.yml.",
        when=[_PRODUCTION_SETTINGS, Without(Line("DJANGO_SETTINGS_MODULE|--settings", "Dockerfile"))],
    ),
    UNBUILT_ASSETS,
    EditRule(
        Line(
            r"""^[^\s=]*(?i:secret_key)["'\]]* *= *[rb]?["']|^ +(\S*SECRET_KEY|app\.secret_key)\S* *= *[rb]?["']"""
        ),
        "Whoever reads the code could forge sessions. Put this before the secret key:",
        'os.environ.get("SECRET_KEY") or',
    ),
    EditRule(
        Line(r"^DEBUG *= *(True|1|not |.*!=|.*\(.*(,|default=) *\W?(?i:true|1|on|yes)\b)", *_SETTINGS),
        "Error pages would show visitors your code and settings. Set DEBUG=1 where you develop, and write:",
        'DEBUG = os.environ.get("DEBUG") == "1"',
    ),
    EditRule(
        Line(r"^ *ALLOWED_HOSTS\b", *_SETTINGS),
        "Django refuses the app's address. Write:",
        _READ_HOSTS,
        when=[Without(_OPEN_HOSTS)],
    ),
    EditRule(
        Line(r"django\.middleware\.security\.SecurityMiddleware", *_SETTINGS),
        "Nothing serves the static files. Add whitenoise to your dependencies, and this line below:",
        '"whitenoise.middleware.WhiteNoiseMiddleware",',
        when=[_STATIC_FILES, Without(Line("whitenoise|django_heroku|servestatic|storages", *_SETTINGS))],
    ),
    EditRule(
        Line(r"^STATIC_URL\b", *_SETTINGS),
        "The build collects the static files. Below STATIC_URL, add:",
        'STATIC_ROOT = os.path.join(BASE_DIR, "staticfiles")',
        when=[_STATIC_FILES, Without(Line("STATIC_ROOT|django_heroku", *_SETTINGS))],
    ),
    EditRule(
        Line(r"^config *= *context\.config", "**/env.py"),
        "Alembic takes its database from alembic.ini. Below this line, add:",
        'if url := os.environ.get("DATABASE_URL"):\n    config.set_main_option("sqlalchemy.url", url)',
        when=[
            File("alembic.ini"),
            Without(Line(r"set_main_option|get_url|environ|getenv|settings", "**/env.py")),
        ],
    ),
]

PYTHON = Runtime(
    "Python",
    markers=["pyproject.toml", *REQUIREMENTS, "manage.py", "Pipfile"],
    read_manifest=read_python_manifests,
    sources=["**/*.py"],
    frameworks=_FRAMEWORKS,
    port=8000,
    template="python",
    programs=r"\b(python3?|[a-z]+corn|daphne|granian|waitress|flask|fastapi|streamlit|uv|poetry)\b",
    # Pinned dependencies often have no wheels for the newest Python during its first year.
    versions=["3.14", "3.15", "3.13", "3.12", "3.11", "3.10", "3.9"],
    version_statements=[
        Line(r"\A\s*(?P<version>.+)", ".python-version", "runtime.txt"),
        Line(r"""^python[ ="]+(?P<version>.+)""", ".tool-versions", "mise.toml"),
        Line(r"""^(requires-)?python *= *["'](?P<version>[^"']+)""", "pyproject.toml"),
        Line(r"^version(_info)? *= *(?P<version>.+)", ".venv/pyvenv.cfg", "venv/pyvenv.cfg"),
    ],
    ceilings=_CEILINGS,
    installers=_INSTALLERS,
    install_needs_sources=[
        Line(r"^ *(-[rce]|--requirement|--constraint|--editable|\.)", "requirements.txt"),
        File("requirements"),
        Line(r"\{ *path *=|^dynamic *=.*dependencies", "pyproject.toml"),
    ],
    tools={
        "gunicorn": "gunicorn",
        "uvicorn": r"uvicorn|fastapi\[(standard.*|all)]",
        "whitenoise": "whitenoise",
    },
    build_steps=[
        Step([_DJANGO, _STATIC_FILES], "python {path} collectstatic --noinput"),
        Step([File("mkdocs.yml"), Uses("mkdocs.*"), Without(Uses("django|fastapi|flask"))], "mkdocs build"),
    ],
    libraries=[
        Library([Uses("psycopg2?"), Without(Uses(r"psycopg(2?-binary|\[binary])"))], "libpq5"),
        Library([Uses("mysqlclient")], "libmariadb3"),
    ],
    migrations=[
        Step([_DJANGO], "python {path} migrate --noinput"),
        Step([File("migrations"), Uses("flask-migrate")], "flask db upgrade"),
        Step([File("alembic.ini"), Uses("alembic")], "alembic upgrade head"),
    ],
    drivers=_DRIVERS,
    data=[
        Directory([_MEDIA_ROOT], "/uploads"),
        Directory([Line(r"\bFlask\("), Line("instance_path")], "{import_root}/instance"),
    ],
    settings=[
        *(Setting([app, _FLASK], "FLASK_APP", "{module}:{app}") for app in (*_FLASK_APPS, _FLASK_FACTORY)),
        Setting([_PRODUCTION_SETTINGS, _DJANGO], "DJANGO_SETTINGS_MODULE", "{module}"),
        Setting([_MEDIA_ROOT], "MEDIA_ROOT", "/uploads"),
    ],
    own_ports=[Line(r"\.run\(.*\bport *= *(?P<port>\d{2,5})\b")],
    edits=_EDITS,
    ignored=["**/__pycache__", "staticfiles"],
)

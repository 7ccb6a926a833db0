"""Small projects of each kind that `compose init` knows, as their files' texts."""

import json
from pathlib import Path


def package(dependencies="", development="", **fields):
    names = {"dependencies": dependencies, "devDependencies": development}
    return json.dumps(
        {key: dict.fromkeys(text.split(), "*") for key, text in names.items()} | fields, indent=2
    )


def create(directory: Path, files) -> Path:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return directory


DJANGO_SETTINGS = """\
from pathlib import Path
BASE_DIR = Path(__file__).resolve().parent.parent
SECRET_KEY = "django-insecure-in-the-repository"
DEBUG = True
ALLOWED_HOSTS = []
INSTALLED_APPS = ["django.contrib.staticfiles"]
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",
]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": BASE_DIR / "db.sqlite3"}}
STATIC_URL = "static/"
MEDIA_ROOT = BASE_DIR / "media"
"""

PROJECTS = {
    "express": {
        "package.json": package("express pg ioredis multer knex", scripts={"start": "node server.js"}),
        "pnpm-lock.yaml": "lockfileVersion: '9.0'\n",
        ".nvmrc": "v24.3.0\n",
        "Procfile": "web: pnpm start\nworker: node worker.js --name $DYNO\n",
        "knexfile.js": "module.exports = {connection: process.env.DATABASE_URL}\n",
        "migrations/1.js": "",
        "server.js": "new Redis(process.env.REDIS_URL)\nmulter({dest: 'uploads/'})\napp.listen(process.env.PORT)\n",
        ".env": "STRIPE_KEY=sk\nDEBUG=1\nDATABASE_URL=postgres://localhost\nSESSION_SECRET=dev\n",
    },
    "next": {
        "package.json": package(
            "next @prisma/client", "prisma", scripts={"build": "next build", "start": "next start"}
        ),
        "package-lock.json": "{}",
        "prisma/schema.prisma": 'datasource db {\n  provider = "sqlite"\n  url = env("DATABASE_URL")\n}\n',
        "prisma/migrations/1/migration.sql": "",
        "app/page.tsx": "process.env.NEXT_PUBLIC_TITLE\n",
        "app/api/uploads/route.ts": "",
    },
    "vite": {
        "package.json": package("react", "vite", scripts={"build": "vite build", "start": "vite"}),
        "yarn.lock": "__metadata:\n  version: 8\n",
        "index.html": "",
    },
    "django": {
        "pyproject.toml": '[project]\nrequires-python = ">=3.11,<3.13"\ndependencies = ["Django>=5", "psycopg"]\n',
        "uv.lock": "",
        "src/manage.py": 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")\n',
        "src/shop/__init__.py": "",
        "src/shop/wsgi.py": "application = get_wsgi_application()\n",
        "src/shop/settings.py": DJANGO_SETTINGS,
        "package.json": package(development="tailwindcss", scripts={"start": "tailwindcss --watch"}),
    },
    "fastapi": {
        "pyproject.toml": '[tool.poetry.dependencies]\npython = "^3.10"\nfastapi = "*"\nalembic = "*"\n'
        'sqlalchemy = {version = "*", extras = ["asyncpg"]}\n',
        "alembic.ini": "",
        "app/main.py": 'from .db import engine\napi: FastAPI = FastAPI()\n@api.get("/healthz")\n',
        "app/db.py": 'import os\nengine = create_async_engine(os.environ["DATABASE_URL"])\n',
        "tests/conftest.py": "app = FastAPI()\n",
    },
    "flask": {
        "requirements.txt": "-r base.txt\n",
        "base.txt": "Flask==3.1  # the web\nflask_sqlalchemy\n",
        "runtime.txt": "python-3.12.4\n",
        "blog/__init__.py": 'def create_app():\n    app = Flask(__name__)\n    app.config["URI"] = "sqlite:///b.db"\n',
    },
    "go": {
        "go.mod": "module example.com/shop/v2\n\ngo 1.24.2\n\nrequire (\n\tgithub.com/lib/pq v1.10.9\n"
        "\tgithub.com/redis/go-redis/v9 v9.0.0 // indirect\n)\n",
        "main.go": 'package main\nfunc main() {\n\tos.Getenv("DATABASE_URL")\n\thttp.ListenAndServe(":9000", nil)\n}\n',
    },
    "html": {"public/index.html": "hello"},
    "rails": {
        "Dockerfile": "ARG RUBY=3.4\nFROM docker.io/library/ruby:$RUBY-slim AS base\nWORKDIR /rails\n"
        'FROM base AS build\nEXPOSE 1\nFROM base\nUSER 1000:1000\nEXPOSE 80\nCMD ["./bin/rails", "server"]\n',
        "Gemfile": 'gem "rails"\ngem "sqlite3"\n# gem "redis"\n',
        "config/database.yml": "",
        "storage/.keep": "",
    },
    "phoenix": {
        "Dockerfile": 'FROM debian:trixie-slim\nWORKDIR "/app"\nUSER nobody\nCMD ["/app/bin/server"]\n',
        "mix.exs": '  {:phoenix, "~> 1.8"},\n  {:ecto_sqlite3, ">= 0.0.0"},\n',
        "config/runtime.exs": 'System.get_env("DATABASE_PATH")\nSystem.get_env("SECRET_KEY_BASE")\n',
        "rel/overlays/bin/migrate": "",
    },
}

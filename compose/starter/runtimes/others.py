"""Static sites without a build, and projects that have a Dockerfile of their own."""

from functools import partial

from compose.starter.clues import File, Line, Uses, Without
from compose.starter.manifests import REQUIREMENTS, Manifest, read_lines
from compose.starter.rows import (
    REDIS_URL,
    SQLITE_FILE,
    Directory,
    Driver,
    EditRule,
    Framework,
    Runtime,
    Setting,
    Step,
    Store,
    postgresql_url,
)
from pyswarm.images.dockerignore import DOCKERFILES

_RAILS = Uses("rails|railties")

RUBY = Runtime(
    "Ruby",
    markers=["Gemfile"],
    read_manifest=partial(read_lines, "Gemfile", r"""^ *gem +["'](?P<name>[\w-]+)"""),
    sources=["config/**/*.rb", "config/*.yml", "*.rb"],
    frameworks=[
        Framework(
            "Rails",
            [_RAILS],
            health_path="/up",
            variables=[
                "SECRET_KEY_BASE",
                "RAILS_MASTER_KEY",
                "CACHE_DATABASE_URL",
                "QUEUE_DATABASE_URL",
                "CABLE_DATABASE_URL",
            ],
        )
    ],
    port=3000,
    migrations=[Step([_RAILS, File("config/database.yml")], "./bin/rails db:prepare")],
    drivers=[
        Driver(Store.POSTGRESQL, [Uses("pg")], postgresql_url()),
        Driver(Store.REDIS, [Uses("redis|sidekiq|resque")], REDIS_URL),
    ],
    data=[Directory([_RAILS, File("storage")], "storage")],  # uploads, and SQLite's files
    settings=[Setting([Line("plugin :solid_queue")], "SOLID_QUEUE_IN_PUMA", "true")],
    edits=[
        EditRule(
            File("config/credentials.yml.enc"),
            "Its key stays out of the image. If the app reads credentials, store the key with:",
            "pyswarm stack env set --stdin RAILS_MASTER_KEY < config/master.key",
        )
    ],
    private=["config/master.key", "config/credentials/*.key"],
)

ELIXIR = Runtime(
    "Elixir",
    markers=["mix.exs"],
    read_manifest=partial(read_lines, "mix.exs", r"^ *\{:(?P<name>\w+),"),
    sources=["config/runtime.exs"],
    frameworks=[Framework("Phoenix", [Uses("phoenix")])],
    port=4000,
    migrations=[Step([File("rel/overlays/bin/migrate")], "/app/bin/migrate")],
    drivers=[
        Driver(Store.POSTGRESQL, [Uses("postgrex")], postgresql_url("ecto")),
        Driver(Store.SQLITE, [Uses("ecto_sqlite3")], SQLITE_FILE),
        Driver(Store.REDIS, [Uses("redix")], REDIS_URL),
    ],
)

_SITES = ("index.html", *(f"{name}/index.html" for name in ("public", "site", "www", "html", "docs", "dist")))
_NOT_STATIC = File(
    *("Gemfile", "mix.exs", "go.mod", "pyproject.toml", "Pipfile", "Cargo.toml", "pom.xml", "build.gradle*"),
    *(*REQUIREMENTS, "*.py", "**/*.php", "*.csproj", "_config.yml", "hugo.*", "deno.json", "Procfile"),
)
"""In such a project, an index.html is a template or a part of an app. Serving its directory would publish code."""
_NEEDS_NODE = Line(r'"(build|express|koa|fastify|hono)"\s*:', "package.json")

STATIC = Runtime(
    "HTML",
    markers=_SITES,
    read_manifest=lambda tree: Manifest(),
    sources=[],
    frameworks=[
        Framework("plain files", [File(*_SITES), Without(_NOT_STATIC), Without(_NEEDS_NODE)], site="{parent}")
    ],
    port=8080,
    template="static",
)

UNKNOWN = Runtime(
    "Dockerfile",
    markers=DOCKERFILES,
    read_manifest=lambda tree: Manifest(),
    sources=[],
    frameworks=[],
    port=8080,
)

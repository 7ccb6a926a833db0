"""What `compose init` chooses for a project. The Compose file is read back with the real loader."""

import ast

import pytest

from compose.convert import convert_stack
from compose.load import load_project
from compose.starter.versions import choose_version
from compose.starter.writing import prepare_starter
from pyswarm.errors import Invalid
from pyswarm.images.dockerfiles import bases
from pyswarm.images.dockerignore import included_names
from pyswarm.images.instructions import exec_form, instructions
from tests.starter_projects import DJANGO_SETTINGS, PROJECTS, create, package


class Written:
    def __init__(self, directory, files, domain=None):
        starter = prepare_starter(create(directory, files), domain)
        starter.write()
        self.plan, self.dockerfile = starter.plan, (directory / "Dockerfile").read_text()
        environ = {name: f"made-for-{name}" for name in self.plan.variables.generated}
        project = load_project([directory / "compose.yml"], environ=environ, strict=True)
        assert not convert_stack(project, "app").warnings
        self.services = project.canonical()["services"]
        self.web = self.services.get("web")
        self.edits = [(edit.file, edit.line) for edit in self.plan.edits]
        self.volumes = [mount["target"] for mount in (self.web or {}).get("volumes", ())]

    def last(self, keyword):
        return [step.arguments for step in instructions(self.dockerfile) if step.keyword == keyword][-1]

    @property
    def command(self):
        return " ".join(exec_form(self.last("CMD")))


@pytest.mark.parametrize(
    ("name", "images", "install", "command"),
    [
        ("express", "node:24 node:24-slim", "pnpm install --frozen-lockfile", "node server.js"),
        ("next", "node:26 node:26-slim", "npm ci", "next start"),
        ("vite", "node:26 nginx:stable-alpine", "yarn install --immutable", None),
        ("django", "python:3.12 python:3.12-slim", "uv sync --frozen", "--threads 8 shop.wsgi"),
        ("fastapi", "python:3.14 python:3.14-slim", "poetry install", "--port 8000 app.main:api"),
        ("flask", "python:3.12 python:3.12-slim", "pip install -r requirements.txt", " blog:create_app()"),
        ("go", "golang:1.24 debian:stable-slim", "go mod download", "/app/bin/shop"),
        ("html", "nginx:stable-alpine", "public /site", None),
    ],
)
def test_each_kind_gets_its_images_and_command(tmp_path, name, images, install, command):
    app = Written(tmp_path, PROJECTS[name])
    assert bases(app.dockerfile, {}) == images.split()
    assert install in app.dockerfile
    assert command is None or app.command.endswith(command)
    assert app.last("USER") in ("node", "app", "nginx")
    assert app.web["ports"][0]["target"] == int(app.last("EXPOSE"))
    assert f"{app.last('EXPOSE')}" in " ".join(app.web["healthcheck"]["test"])


@pytest.mark.parametrize(
    ("name", "services", "volumes", "release"),
    [
        ("express", "db redis web worker", ["/app/uploads"], "knex migrate:latest"),
        ("next", "web", ["/data"], "prisma migrate deploy"),
        ("django", "db web", ["/uploads"], "python src/manage.py migrate --noinput"),
        ("fastapi", "db web", [], "alembic upgrade head"),
        ("flask", "web", ["/data"], ""),
        ("go", "db web", [], ""),
        ("rails", "web", ["/rails/storage"], "./bin/rails db:prepare"),
        ("phoenix", "web", ["/data"], "/app/bin/migrate"),
    ],
)
def test_data_and_migrations_come_from_the_dependencies(tmp_path, name, services, volumes, release):
    app = Written(tmp_path, PROJECTS[name], "shop.example.com")
    assert (sorted(app.services), app.volumes) == (services.split(), volumes)
    assert " ".join(app.web["x-pyswarm"].get("pre_deploy", ())) == release
    assert app.web["x-pyswarm"]["domains"][0]["host"] == "shop.example.com" and "ports" not in app.web
    if "Dockerfile" not in PROJECTS[name]:
        assert all(f" {path}" in app.last("RUN").partition("chown")[2] for path in volumes)


def test_values_for_development_stay_out_of_production(tmp_path):
    app = Written(tmp_path, PROJECTS["express"])
    assert app.web["environment"] == {
        "DATABASE_URL": "postgresql://app:made-for-STACK_DB_PASSWORD@db:5432/app",
        "DYNO": "web",
        "REDIS_URL": "redis://:made-for-STACK_REDIS_PASSWORD@redis:6379",
        "SESSION_SECRET": "made-for-STACK_SESSION_SECRET",
        "STRIPE_KEY": "sk",
    }
    assert app.services["db"]["environment"]["POSTGRES_PASSWORD"] == "made-for-STACK_DB_PASSWORD"


PRIVATE = {
    ".git/HEAD": "",
    ".env": "",
    "api/.env.local": "",
    "db.sqlite3": "",
    "var/a.db-wal": "",
    "uploads/me.png": "",
}


def test_private_files_stay_out_of_the_context(tmp_path):
    Written(tmp_path, PROJECTS["express"] | PRIVATE)
    sent = set(included_names(tmp_path, tmp_path / ".dockerignore"))
    assert sent.isdisjoint(PRIVATE) and "server.js" in sent


def test_a_dockerfile_excludes_what_the_projects_ignore_file_lets_through(tmp_path):
    app = Written(tmp_path, PROJECTS["express"] | PRIVATE | {".dockerignore": ".git\n"})
    assert "--exclude=**/.env* " in app.dockerfile and "--exclude=**/*.sqlite* " in app.dockerfile
    assert "--exclude=.git" not in app.dockerfile
    assert app.dockerfile.startswith("# syntax=docker/dockerfile:1\n"), "older Dockers lack the option"


def test_files_of_the_project_get_edits_instead(tmp_path):
    app = Written(tmp_path, PROJECTS["phoenix"] | {".dockerignore": ".git\n"})
    assert [(edit.file, edit.line, edit.code) for edit in app.plan.edits] == [
        (".dockerignore", None, "**/.env*\n**/*.env"),
        ("Dockerfile", 3, "RUN mkdir -p /data && chown nobody /data"),
    ]
    assert app.web["environment"]["PORT"] == "4000"


def test_djangos_edits_name_their_lines_and_get_their_variables(tmp_path):
    app = Written(tmp_path, PROJECTS["django"], "shop.example.com")
    assert app.edits == [("src/shop/settings.py", line) for line in (12, 11, 10, 8, 5, 4, 3, 1)]
    assert "django-insecure" not in repr(app.plan.edits)
    assert app.web["environment"]["ALLOWED_HOSTS"] == "shop.example.com"
    assert {"SECRET_KEY", "DB_HOST", "DB_NAME", "DB_USER", "DB_PASSWORD"} < set(app.web["environment"])
    assert "DEBUG" not in app.web["environment"]
    ast.parse(app.web["healthcheck"]["test"][-1])


@pytest.mark.parametrize("name", ["express", "next", "fastapi", "go", "rails"])
def test_an_app_that_reads_its_variables_needs_no_edit(tmp_path, name):
    assert Written(tmp_path, PROJECTS[name]).edits == []


@pytest.mark.parametrize(
    ("dependency", "line"),
    [
        ("express", "app.listen(3000, '127.0.0.1')"),
        ("fastify", "fastify.listen({ port: 3000 })"),
        ("better-sqlite3", "new Database('./todos.db').listen()"),
        ("pg", "new Pool({host: 'localhost'}).listen()"),
    ],
)
def test_an_address_that_works_only_on_a_laptop_is_named(tmp_path, dependency, line):
    app = Written(tmp_path, {"package.json": package(dependency), "index.js": f"// {line}\n{line}\n"})
    assert app.edits == [("index.js", 2)]


NODE = {"package.json": package("express", scripts={"start": "node a.js"})}
FLASK = {"requirements.txt": "flask", "app.py": "import os\napp = Flask(__name__)\n"}


def with_django_setting(old, new):
    return PROJECTS["django"] | {"src/shop/settings.py": DJANGO_SETTINGS.replace(old, new)}


@pytest.mark.parametrize(
    ("files", "place"),
    [
        (with_django_setting("= True", "= os.environ.get('D', '') != 'False'"), ("src/shop/settings.py", 4)),
        (with_django_setting("DEBUG = True", "env = Env(DEBUG=(bool, True))"), ("src/shop/settings.py", 4)),
        (
            with_django_setting("ALLOWED_HOSTS = []", "") | {"src/shop/settings/production.py": ""},
            ("src/shop/settings/production.py", None),
        ),
        (FLASK | {"b.py": "app.config['SQLALCHEMY_DATABASE_URI'] = 'sqlite:///a.db'"}, ("b.py", 1)),
        (FLASK | {"b.py": "if __name__ == '__main__':\n    db.create_all()\n"}, ("b.py", 1)),
        (
            FLASK | {"requirements.txt": "flask\npsycopg2", ".env.example": "DATABASE_URL="},
            ("requirements.txt", 2),
        ),
        (FLASK | {"requirements.txt": "flask\ncelery"}, ("requirements.txt", 2)),
        (FLASK | {"b.py": "db = SQLAlchemy(app)"}, ("b.py", 1)),
        (PROJECTS["go"] | {"b.go": 'flag.String("addr", "localhost:8080")'}, ("b.go", 1)),
        (
            PROJECTS["django"]
            | {"src/shop/settings/production.py": "", "Dockerfile": "FROM a\nRUN ./m collectstatic"},
            ("Dockerfile", 2),
        ),
        (FLASK | {"Procfile": "web: flask run"}, ("Dockerfile", None)),
    ],
)
def test_what_would_be_unsafe_or_missing_in_production_is_named(tmp_path, files, place):
    assert place in Written(tmp_path, files).edits


def test_only_values_that_can_be_right_in_production_are_passed(tmp_path):
    env = "BASE_URL=http://localhost:3000\nSKIP_AUTH=true\nACCESS_TOKEN_SECRET=a\nENV=dev\nMAPS_KEY=k\n"
    app = Written(tmp_path, NODE | {".env": env})
    assert app.web["environment"] == {
        "ACCESS_TOKEN_SECRET": "made-for-STACK_ACCESS_TOKEN_SECRET",
        "ENV": "production",
        "MAPS_KEY": "k",
    }
    assert app.plan.edits[0].advice.endswith("BASE_URL, SKIP_AUTH")


def test_pydantics_settings_count_as_variables(tmp_path):
    settings = "class Settings(BaseSettings):\n    secret_key: str = 'changethis'\n    mail_from: str\n"
    environment = Written(tmp_path, FLASK | {"config.py": settings}).web["environment"]
    assert environment == {
        "FLASK_APP": "app:app",
        "SECRET_KEY": "made-for-STACK_SECRET_KEY",
        "MAIL_FROM": None,
    }


def test_pages_get_the_values_for_production(tmp_path):
    files = {
        ".env": "VITE_API=http://localhost:4000\n",
        ".env.production": 'VITE_API="https://api.example.com"\n',
    }
    assert Written(tmp_path, PROJECTS["vite"] | files).web["build"]["args"] == {
        "VITE_API": "https://api.example.com"
    }


def test_what_git_ignores_stays_out_unless_the_build_needs_it(tmp_path):
    private = {"keys/key.pem": "", "dump.sql": "", ".envrc": "", "config.env": ""}
    needed = {"package-lock.json": "{}", "keys/ca.pem": "", "db/dump.sql": ""}
    Written(
        tmp_path,
        NODE | private | needed | {".gitignore": "*.pem\n!ca.pem\n/dump.sql\npackage-lock.json\n[\n"},
    )
    sent = set(included_names(tmp_path, tmp_path / ".dockerignore"))
    assert sent.isdisjoint(private) and sent.issuperset(needed)


@pytest.mark.parametrize(
    ("line", "volumes"),
    [
        ("app.use('/uploads', express.static(path.join(__dirname, 'uploads')))", ["/app/src/uploads"]),
        ("multer({dest: path.join(__dirname, '..', 'public', 'uploads')})", ["/app/public/uploads"]),
        ("app.get('/uploads', (request) => request.path)", []),
        ("fs.writeFileSync('tmp/orders.json')", []),
    ],
)
def test_only_volumes_and_logs_are_writable(tmp_path, line, volumes):
    app = Written(tmp_path, NODE | {"src/a.js": line})
    assert app.volumes == volumes == app.plan.dockerfile.writable


@pytest.mark.parametrize(
    ("start", "command", "steps"),
    [
        ("npm run scss && node a.js", "node a.js", ["npm run scss"]),
        ("NODE_ENV=development nodemon a.js", "node a.js", []),
        ("node --env-file=.env a.js", "node a.js", []),
    ],
)
def test_a_start_command_is_adapted_to_the_image(tmp_path, start, command, steps):
    app = Written(tmp_path, {"package.json": package(scripts={"start": start, "scss": "sass"})})
    assert (app.command, app.plan.dockerfile.build.steps) == (command, steps)


def test_a_script_that_resets_the_database_never_runs_before_a_release(tmp_path):
    scripts = {"start": "node a.js", "migrate": "knex migrate:rollback --all && knex migrate:latest"}
    assert Written(tmp_path, {"package.json": package(scripts=scripts)}).plan.release is None


def test_a_server_as_entrypoint_does_not_swallow_the_other_commands(tmp_path):
    files = {"Dockerfile": 'FROM python\nENTRYPOINT ["./boot.sh"]\n', "Procfile": "worker: rq worker\n"}
    services = Written(tmp_path, FLASK | files | {"requirements.txt": "flask\nrq"}).services
    assert [(services[name]["entrypoint"], services[name]["command"]) for name in ("web", "worker")] == [
        ([], ["./boot.sh"]),
        ([], ["rq", "worker"]),
    ]
    assert services["worker"]["environment"]["RQ_REDIS_URL"].endswith("@redis:6379")


@pytest.mark.parametrize(
    ("beside", "volumes", "edits"), [("README", ["/app/var/db"], 0), ("index.js", ["/data"], 1)]
)
def test_sqlite_stays_in_a_directory_of_its_own(tmp_path, beside, volumes, edits):
    files = {"a.js": "require('node:sqlite').open('./var/db/todos.db')", f"var/db/{beside}": ""}
    app = Written(tmp_path, NODE | files)
    assert (app.volumes, len(app.edits)) == (volumes, edits)


def test_drizzle_gets_a_database_and_is_asked_for_migrations(tmp_path):
    files = {
        "package.json": package(development="@sveltejs/kit postgres drizzle-kit"),
        "drizzle.config.ts": "process.env.DATABASE_URL",
    }
    app = Written(tmp_path, files)
    assert "db" in app.services and app.plan.release == ["drizzle-kit", "migrate"]
    assert [edit.code for edit in app.plan.edits] == ["npx drizzle-kit generate"]


@pytest.mark.parametrize(
    ("files", "version"),
    [
        ({"requirements.txt": "Flask==2.3.2\ngunicorn==20.1.0\n"}, "3.11"),
        ({"requirements.txt": "flask\npsycopg2_binary==2.9.3\n"}, "3.10"),
        ({"requirements.txt": "flask\npsycopg2_binary>=2.9.3\nDjango==6.1\nPyYAML==6.0.3\n"}, "3.14"),
        ({"poetry.lock": '[[package]]\nname = "pydantic"\nversion = "2.6.4"\n'}, "3.12"),
        ({"requirements.txt": "flask\ngunicorn==20.1.0\n", ".python-version": "3.13"}, "3.13"),
    ],
)
def test_old_pins_get_a_python_of_their_time_unless_one_is_stated(tmp_path, files, version):
    assert Written(tmp_path, FLASK | files).plan.dockerfile.build.version == version


def test_an_export_is_served_from_its_own_directory(tmp_path):
    config = "module.exports = {output: 'export', distDir: '_static'}"
    assert "/app/_static /site" in Written(tmp_path, PROJECTS["next"] | {"next.config.js": config}).dockerfile


def test_a_procfiles_text_stays_text(tmp_path):
    procfile = "release: echo \"a: $HOME\" '{b}' # c\nno: run '{{ x }}' \"[y]\"\nconsole: bash\n"
    app = Written(tmp_path, {"package.json": "{}", "Procfile": procfile})
    assert list(app.services) == ["no"]
    assert exec_form(app.last("CMD")) == ["run", "{{ x }}", "[y]"]
    (shell, flag, line) = app.services["no"]["x-pyswarm"]["pre_deploy"]
    assert (shell, flag, line.replace("$$", "$")) == ("sh", "-c", "echo \"a: $HOME\" '{b}' # c")


@pytest.mark.parametrize("name", PROJECTS)
def test_files_that_windows_saved_give_the_same_result(tmp_path, name):
    saved = {file: text.replace("\n", "\r\n").encode("utf-8-sig") for file, text in PROJECTS[name].items()}
    clean, windows = (
        prepare_starter(create(tmp_path / folder, files), None)
        for folder, files in (("clean", PROJECTS[name]), ("windows", saved))
    )
    assert (windows.files, windows.plan.edits) == (clean.files, clean.plan.edits)


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"main.c": ""}, "none of pyproject.toml, go.mod, package.json, index.html"),
        ({"Gemfile": 'gem "rails"', "public/index.html": ""}, "no Dockerfile for Ruby"),
        ({"index.html": "", "admin/login.php": ""}, "cannot tell how to start it"),
        ({"requirements.txt": "numpy", "docs/index.html": ""}, "looked for Django, FastAPI, Flask"),
        ({"package.json": package("express", "vite", scripts={"build": "vite build"})}, "how to start it"),
        ({"manage.py": "DJANGO_SETTINGS_MODULE", "a/wsgi.py": "application = 1"}, "list its dependencies in"),
        ({"package.json": "{,"}, "package.json cannot be read: .* line 1"),
        ({"package.json": '{"dependencies": 1}'}, "package.json: dependencies"),
        ({"requirements.txt": "flask".encode("utf-16")}, "requirements.txt is not UTF-8"),
        ({"package.json": "{}", "Procfile": "node index.js"}, "Procfile:1"),
        ({"package.json": "{}", "Procfile": "\nweb: node 'a"}, "Procfile:2"),
    ],
)
def test_an_unknown_or_broken_project_is_refused_with_its_cause(tmp_path, files, message):
    with pytest.raises(Invalid, match=message):
        prepare_starter(create(tmp_path, files), None)


@pytest.mark.parametrize(
    ("statement", "version"),
    [
        *[("20.x", "20"), ("v22.3.0", "22"), (">=18", "26"), ("^20.19 || ^22.12", "22"), (">=14 <21", "20")],
        *[("<22.0.0", "20"), ("18 - 22", "22"), ("23.1", "23"), (">=28", "28"), ("lts/*", None)],
        *[
            ("3.12.4", "3.12"),
            ("^3.9", "3.14"),
            ("~=3.11.2", "3.11"),
            (">=3.15", "3.15"),
            ("==3.13.*", "3.13"),
        ],
        *[(">=3.10,<4.0", "3.14"), (">=3.9,!=3.14.*", "3.15"), ("~3.11", "3.11"), ("python-3.8.10", "3.8")],
    ],
)
def test_a_stated_version_is_respected(statement, version):
    is_python = (version or "").startswith("3.")
    preferred = ["3.14", "3.15", "3.13", "3.12", "3.11"] if is_python else ["26", "24", "22", "20", "18"]
    assert choose_version(statement, preferred) == version

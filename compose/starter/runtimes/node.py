"""Node.js projects, and the static sites that Node.js builds."""

from dataclasses import replace

from compose.starter.clues import File, Line, Script, Uses, Without
from compose.starter.manifests import read_package_json
from compose.starter.rows import (
    REDIS_URL,
    SQLITE_FILE,
    Driver,
    EditRule,
    Framework,
    Installer,
    Library,
    Runtime,
    Step,
    Store,
    postgresql_url,
)


def _has(package: str) -> Uses:
    """Frameworks that bundle their server have all packages as dependencies for development."""
    return Uses(package, also_in_development=True)


def _stated(manager: str, version: str) -> Line:
    return Line(rf'"packageManager"\s*:\s*"{manager}@(?P<version>{version})', "package.json")


# The images have neither Corepack nor Yarn from Node.js 26 on, so npm installs the other package managers.
_NPM = Installer(
    "npm",
    [File("package-lock.json", "npm-shrinkwrap.json")],
    install="npm ci",
    files=["package.json", "package-lock.json", "npm-shrinkwrap.json", ".npmrc"],
    prune="npm prune --omit=dev",
    cache="/root/.npm",
)
_PNPM = Installer(
    "pnpm",
    [File("pnpm-lock.yaml")],
    setup="npm install --global pnpm",
    install="pnpm install --frozen-lockfile",
    files=["package.json", "pnpm-lock.yaml", "pnpm-workspace.yaml", ".pnpmfile.cjs", ".npmrc"],
    prune="CI=true pnpm prune --prod --ignore-scripts",
    cache="/root/.local/share/pnpm",
)
_YARN_1 = Installer(
    "Yarn 1",
    [File("yarn.lock")],
    setup="npm install --global --force yarn@1",
    install="yarn install --frozen-lockfile --ignore-engines",
    files=["package.json", "yarn.lock", ".yarnrc", ".npmrc"],
    prune="yarn install --frozen-lockfile --ignore-engines --ignore-scripts --production",
    cache="/usr/local/share/.cache/yarn",
)
_YARN = Installer(
    "Yarn",
    [Line("^__metadata:", "yarn.lock")],
    setup="npm install --global --force @yarnpkg/cli-dist",
    install="yarn install --immutable",
    files=["package.json", "yarn.lock", ".yarnrc.yml"],
    prune="yarn workspaces focus --all --production",
    cache="/root/.yarn/berry",
    environment={"YARN_NODE_LINKER": "node-modules"},
)


def _pnpm_for(lockfile_version: int, release: int) -> Installer:
    lockfile = Line(rf"\AlockfileVersion: '?{lockfile_version}\b", "pnpm-lock.yaml")
    return replace(_PNPM, when=[lockfile], setup=f"{_PNPM.setup}@{release}")


_INSTALLERS = [
    replace(_NPM, when=[_stated("npm", r"[\d.]+"), *_NPM.when]),
    replace(_PNPM, when=[_stated("pnpm", r"[\d.]+"), *_PNPM.when], setup=f"{_PNPM.setup}@{{version}}"),
    replace(_YARN, when=[_stated("yarn", r"[4-9][\d.]+"), *_YARN.when], setup=f"{_YARN.setup}@{{version}}"),
    _pnpm_for(5, 7),
    _pnpm_for(6, 8),
    _pnpm_for(9, 10),
    _PNPM,
    _YARN,
    _NPM,
    _YARN_1,
    replace(_NPM, name="npm, without a lock file", when=[File("package.json")], install="npm install"),
]

_NO_DEVELOPMENT_SERVER = (
    r"(?!.*(?<![\w./-])(vite|vitepress|react-scripts|craco|ng|vue-cli-service|astro|gatsby|docusaurus"
    r"|(@11ty/)?eleventy|parcel|webpack(-dev-server)?|serve|http-server|live-server)(?![\w./-]))"
)
_KEEPS_DATA = r"(?!.*(rollback|reset|drop|undo|down|fresh|force|seed|\bdev\b))"
"""A script that starts the database afresh must never run before a release."""
_DRIZZLE = File("drizzle.config.*")
_NEXT_EXPORT = Line(r"""output:\s*["']export""", "next.config.*")
_DIRECTORY = r"""["'](\./)?(?P<site>\w[\w/-]*)"""
_SERVER = Uses("express|koa|fastify|hono|@hapi/hapi|restify")
_SITE = (Script("build"), Without(_SERVER))

_FRAMEWORKS = [
    Framework("Next.js", [Line(rf"distDir:\s*{_DIRECTORY}", "next.config.*"), _NEXT_EXPORT], site="{site}"),
    Framework("Next.js", [_NEXT_EXPORT], site="out"),
    Framework("Next.js", [_has("next"), Script("start", "node ")], "npm start", scratch=[".next"]),
    Framework("Next.js", [_has("next")], "next start", scratch=[".next"]),
    Framework("Nuxt", [_has("nuxt"), Without(Script("start"))], "node .output/server/index.mjs"),
    Framework("SvelteKit", [_has("@sveltejs/adapter-static")], site="build"),
    Framework("SvelteKit", [_has("@sveltejs/kit")], "node build", variables=["ORIGIN"]),
    Framework("Astro", [_has("@astrojs/node")], "node dist/server/entry.mjs"),
    Framework(
        "React Router",
        [Line(r"ssr:\s*false", "react-router.config.*")],
        site="build/client",
        is_single_page=True,
    ),
    Framework("the script start:prod", [Script("start:prod", _NO_DEVELOPMENT_SERVER)], "npm run start:prod"),
    Framework("the start script", [Script("start", _NO_DEVELOPMENT_SERVER)], "npm start"),
    Framework("Create React App", [_has("react-scripts"), *_SITE], site="build", is_single_page=True),
    Framework("Angular", [_has("@angular/core"), *_SITE], site="dist/*/browser", is_single_page=True),
    Framework("Docusaurus", [_has("@docusaurus/core"), *_SITE], site="build"),
    Framework("Eleventy", [_has("@11ty/eleventy"), *_SITE], site="_site"),
    Framework("Gatsby", [_has("gatsby"), *_SITE], site="public"),
    Framework("Astro", [_has("astro"), *_SITE], site="dist"),
    Framework(
        "Vite",
        [Line(rf"outDir:\s*{_DIRECTORY}", "vite.config.*"), *_SITE],
        site="{site}",
        is_single_page=True,
    ),
    Framework(
        "a bundler", [_has("vite|parcel|webpack|@vue/cli-service"), *_SITE], site="dist", is_single_page=True
    ),
    Framework(
        "a server", [Line(r"\.listen\(|\bserve\(", "*.*js", "src/*.*js", "server/*.*js")], "node {path}"
    ),
]

_PRISMA_SCHEMA = ("**/*.prisma",)
_READ_POSTGRESQL = [
    EditRule(
        Line(r"""["'`]postgres(ql)?://|new (pg\.)?(Pool|Client)\("""),
        "Connect to the stack's PostgreSQL with the address in",
        "process.env.DATABASE_URL",
    )
]
_SQLITE_PATH = Line(r"""["'`][^"'`\s]*?(?P<database>[\w-]+)\.(db|sqlite3?)["'`]""")
_READ_SQLITE = [
    EditRule(
        _SQLITE_PATH,
        "Only a database in the volume lasts. Put this before its path:",
        "process.env.DATABASE_URL ||",
    )
]

_DRIVERS = [
    Driver(
        Store.POSTGRESQL,
        [Line(r'provider\s*=\s*"postgres', *_PRISMA_SCHEMA)],
        postgresql_url(),
        _READ_POSTGRESQL,
    ),
    Driver(Store.POSTGRESQL, [_has("pg|postgres|pg-promise")], postgresql_url(), _READ_POSTGRESQL),
    Driver(
        Store.SQLITE,
        [Line(r'provider\s*=\s*"sqlite', *_PRISMA_SCHEMA)],
        f"file:{SQLITE_FILE}",
        [
            EditRule(
                Line(r'url\s*=\s*"file:', *_PRISMA_SCHEMA),
                "Only a database in the volume lasts. Write:",
                'url = env("DATABASE_URL")',
            )
        ],
    ),
    Driver(Store.SQLITE, [_has("@libsql/client")], f"file:{SQLITE_FILE}", _READ_SQLITE),
    Driver(Store.SQLITE, [_has("better-sqlite3|sqlite3")], SQLITE_FILE, _READ_SQLITE),
    Driver(Store.SQLITE, [Line("node:sqlite")], SQLITE_FILE, _READ_SQLITE),
    Driver(
        Store.REDIS,
        [_has("redis|ioredis|bull|bullmq")],
        REDIS_URL,
        [
            EditRule(
                Line(r"""["'`]redis://|createClient\(|new (IO)?Redis\(|new Queue\("""),
                "Connect to the stack's Redis with the address in",
                "process.env.REDIS_URL",
            )
        ],
    ),
]

_EDITS = [
    EditRule(
        _DRIZZLE,
        "A release runs the project's migrations, and it has none. Now, and after each change of the schema, run:",
        "npx drizzle-kit generate",
        when=[Without(File("**/*.sql"))],
    ),
    EditRule(
        Line(r'"workspaces"|^packages:\n +- (?!\W?\.\W?$)', "package.json", "pnpm-workspace.yaml"),
        "The databases and variables of the workspace's packages are not set up. Add them to compose.yml.",
    ),
    EditRule(
        Line(
            r"""(\.listen\([^(\n]*|^(const|let|var) (?i:host|hostname) *= *)["'](localhost|127\.0\.0\.1)["']"""
        ),
        "No request from outside reaches this address. Listen on",
        '"0.0.0.0"',
    ),
    EditRule(
        Line(r"\.listen\(\{(?![^}]{0,200}host)"),
        "Fastify listens only on localhost. Add this option:",
        'host: "0.0.0.0"',
        when=[Uses("fastify")],
    ),
    EditRule(
        Line("@sveltejs/adapter-auto", "svelte.config.*", "vite.config.*"),
        "This adapter builds no server. Add a version of this that fits your SvelteKit, and import it instead:",
        "@sveltejs/adapter-node",
    ),
    EditRule(
        Line(r"\$env/static/private"),
        "This fixes the values during the build, which does not have them. Import them from",
        "$env/dynamic/private",
    ),
    EditRule(
        Line(r"""(?i:secret)\s*:\s*["']"""),
        "Whoever reads the code could forge sessions. Put this before the value:",
        "process.env.SESSION_SECRET ||",
        when=[Uses("express-session|cookie-session")],
    ),
]

NODE = Runtime(
    "Node.js",
    markers=["package.json"],
    read_manifest=read_package_json,
    sources=["**/*.*js", "**/*.*ts", "**/*.jsx", "**/*.tsx", *_PRISMA_SCHEMA, "bin/www"],
    frameworks=_FRAMEWORKS,
    port=3000,
    template="node",
    programs=r"\b(node|npm|npx|pnpm|yarn)\b",
    versions=["26", "24", "22", "20", "18", "16", "14"],
    version_statements=[
        Line(r"\A(?P<version>.+)", ".nvmrc", ".node-version"),
        Line(r"""^node(js)?[ ="]+(?P<version>.+)""", ".tool-versions", "mise.toml"),
        Line(r'"(engines|volta)"\s*:\s*\{[^}]{0,500}?"node"\s*:\s*"(?P<version>[^"]+)', "package.json"),
    ],
    installers=_INSTALLERS,
    install_needs_sources=[
        *(Script(name) for name in ("preinstall", "install", "postinstall", "prepare")),
        Line(r'"workspaces"|"patchedDependencies"|"(file|link|portal|patch):', "package.json"),
        Line(r"^(packages|patchedDependencies):", "pnpm-workspace.yaml"),
        Line(r"^(yarnPath|plugins):|^yarn-path", ".yarnrc.yml", ".yarnrc"),
    ],
    build_steps=[
        Step([_has("prisma"), File(*_PRISMA_SCHEMA)], "npx prisma generate"),
        Step([Script("heroku-postbuild")], "npm run heroku-postbuild"),
        Step([Script("build"), Without(Script("heroku-postbuild"))], "npm run build"),
    ],
    libraries=[Library([_has("prisma")], "openssl")],
    migrations=[
        Step([File("prisma/migrations"), _has("prisma")], "npx prisma migrate deploy"),
        Step([File(*_PRISMA_SCHEMA), _has("prisma")], "npx prisma db push"),
        Step([Script("migrate", _KEEPS_DATA)], "npm run migrate"),
        Step([Script("db:migrate", _KEEPS_DATA), File("**/*.sql", "**/migrations")], "npm run db:migrate"),
        Step([_DRIZZLE, _has("drizzle-kit")], "npx drizzle-kit migrate"),
        Step([File("knexfile.*"), File("**/migrations")], "npx knex migrate:latest"),
        Step([_has("sequelize-cli"), File("**/migrations")], "npx sequelize-cli db:migrate"),
        Step([_has("node-pg-migrate")], "npx node-pg-migrate up"),
    ],
    drivers=_DRIVERS,
    own_ports=[
        Line(r"\.listen\(\s*(\{\s*port:\s*)?(?P<port>\d{2,5})\b"),
        Line(r"serve\(\{[^}]{0,200}?port:\s*(?P<port>\d{2,5})\b"),
        Line(r"^(const|let|var) (?i:port)(: number)? *= *(?P<port>\d{2,5})\b"),
    ],
    edits=_EDITS,
    ignored=[".next", ".nuxt", ".output", ".svelte-kit", "npm-debug.log"],
)

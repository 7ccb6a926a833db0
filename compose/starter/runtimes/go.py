"""Go projects. The build puts each program into `bin/`, under the name that `go install` gives it."""

from functools import partial

from compose.starter.clues import File, Line, Uses
from compose.starter.manifests import read_lines
from compose.starter.rows import (
    REDIS_URL,
    SQLITE_FILE,
    UNBUILT_ASSETS,
    Driver,
    EditRule,
    Framework,
    Installer,
    Runtime,
    Store,
    postgresql_url,
)

_MAIN = r"^func main\("
_SERVERS = [f"cmd/{name}/*.go" for name in ("server", "web", "api", "app", "*")]
_MODULE_NAME = Line(r"""^module\s+"?(\S*?/)??(?P<name>[\w.-]+)(/v\d+)?"?\s*$""", "go.mod")
_USE_DATABASE = "Use the stack's database, whose address is in", 'os.Getenv("DATABASE_URL")'

GO = Runtime(
    "Go",
    markers=["go.mod"],
    read_manifest=partial(read_lines, "go.mod", r"^(require)?[ \t]+(?P<name>\S+) v\S+ *$"),
    sources=["**/*.go"],
    frameworks=[
        Framework("the main package", [Line(_MAIN, "*.go"), _MODULE_NAME], "/app/bin/{name}"),
        Framework(
            "the main package", [Line(_MAIN, *_SERVERS, beside="Listen|Serve")], "/app/bin/{directory}"
        ),
        Framework("the main package", [Line(_MAIN, *_SERVERS, "*/*.go")], "/app/bin/{directory}"),
    ],
    port=8080,
    template="go",
    versions=["1.27"],
    version_statements=[
        Line(r"^toolchain go(?P<version>\d+\.\d+)", "go.mod"),
        Line(r"^go (?P<version>\d+\.\d+)", "go.mod"),
    ],
    installers=[
        Installer(
            "Go modules",
            [File("go.mod")],
            install="go mod download",
            finish="GOBIN=/app/bin go install ./...",
            files=["go.mod", "go.sum"],
        )
    ],
    install_needs_sources=[Line(r"=> *\.", "go.mod"), File("go.work")],
    drivers=[
        Driver(
            Store.POSTGRESQL,
            [Uses(r"github\.com/(lib/pq|jackc/pgx.*)|gorm\.io/driver/postgres")],
            postgresql_url(suffix="?sslmode=disable"),
            [EditRule(Line(r'"postgres(ql)?://|"(host|user)=|sql\.Open\('), *_USE_DATABASE)],
        ),
        Driver(
            Store.SQLITE,
            [Uses(r".*/(go-)?sqlite3?")],
            SQLITE_FILE,
            [EditRule(Line(r'"[^"\s]*?(?P<database>[\w-]+)\.(db|sqlite3?)(\?[^"\s]*)?"'), *_USE_DATABASE)],
        ),
        Driver(
            Store.REDIS,
            [Uses(r".*/(go-redis|redigo|asynq)(/.*)?")],
            REDIS_URL,
            [
                EditRule(
                    Line(r":6379\b"), "Use the stack's Redis, whose address is in", 'os.Getenv("REDIS_URL")'
                )
            ],
        ),
    ],
    own_ports=[
        Line(r'(Serve|Run|Start|Listen|[aA]ddr\b).{0,40}?"(localhost|[\d.]*):(?!6379)(?P<port>\d{2,5})"'),
        Line(r'flag\.\w+\(.{0,30}"(addr|port|listen|http)", "?:?(?P<port>\d{2,5})\b'),
    ],
    edits=[
        EditRule(
            Line(r'(Serve|Run|Start|[lL]isten|[aA]ddr\b).{0,40}?"(localhost|127\.0\.0\.1):(?!6379|5432)'),
            "No request from outside reaches this address. Leave out the host before the colon.",
        ),
        UNBUILT_ASSETS,
    ],
    ignored=["bin"],
)

"""Temporary database servers, which get the real server's user, entrypoint and options.

A server that makes new files is its container's main process (`describe_container`). One that has to start and stop
between other steps runs in an idle job (`TemporaryServer`)."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from pyswarm.objects.anonymous_volumes import clean_path, is_within
from pyswarm.operations.databases.idle_jobs import WORK_DIRECTORY, Job
from pyswarm.rules.data.engines import MARIADB, MYSQL, POSTGRESQL
from pyswarm.rules.databases.server_commands import ServerCommand, find_server_command
from pyswarm.specs import ContainerSpec, Mount

SOCKETS = f"{WORK_DIRECTORY}/run"
"""Where a temporary server has its socket. An entrypoint may give this directory to the server's user."""
MYSQL_PROGRAMS = (*MYSQL.programs, *MARIADB.programs)
_STOP_TIMEOUT = 600.0
_INIT_SCRIPTS = "/docker-entrypoint-initdb.d"
_RUNTIME_DIRECTORIES = ("/run", "/var/run", "/var/log", "/tmp", "/var/lib/mysql-files", "/data/configdb")
_PRELOADED = re.compile(r'"(?:--|-c)?(shared.preload.libraries=[^"]*)"')

# initdb and `postgres --single` need a name for their user, which the official images provide through nss_wrapper.
NAME_USER = r"""
if ! id -un > /dev/null 2>&1; then
    for library in /usr/lib/libnss_wrapper.so /usr/lib/*/libnss_wrapper.so; do
        [ ! -e "$library" ] || export LD_PRELOAD="$library"
    done
    export NSS_WRAPPER_PASSWD=$work/users NSS_WRAPPER_GROUP=$work/groups
    echo "postgres:x:$(id -u):$(id -g)::/:/bin/false" > $work/users
    echo "postgres:x:$(id -g):" > $work/groups
fi
"""

# With PGDATA, the entrypoint finds a database, and initializes none.
_POSTGRESQL = (
    NAME_USER
    + r"""
unset PGHOST PGHOSTADDR PGPORT PGSERVICE PGOPTIONS
export PGDATA="$directory"
echo 'local all all trust' > $work/hba.conf
signal=INT pid_file=$directory/postmaster.pid
is_ready() { pg_isready --host="$sockets" --username=postgres --dbname=template1; }
"""
)

MYSQL_CLIENT = rf"""
unset MYSQL_PWD MYSQL_HOST MYSQL_TCP_PORT
client() {{
    "$(command -v mariadb || echo mysql)" --no-defaults --socket={SOCKETS}/socket --user=root \
        --default-character-set=utf8mb4 --init-command="SET sql_mode = ''" --batch --skip-column-names "$@"
}}
"""

# MariaDB's entrypoint would start a server of its own for this variable.
_MYSQL = (
    MYSQL_CLIENT
    + r"""
unset MARIADB_AUTO_UPGRADE
signal=TERM pid_file=$sockets/pid
is_ready() { client --execute='DO 1'; }
"""
)

# The server gets none of the service's options, so it asks for no password. `storage.bson` has those that the files
# depend on. Documents that expire must stay until both servers have counted them.
_START_MONGODB = r"""directory=$1; shift
has_setting() { tr '\000\001' 01 < "$directory/storage.bson" | grep -q "${1}01"; }
! has_setting directoryPerDB || set -- "$@" --directoryperdb
! has_setting directoryForIndexes || set -- "$@" --wiredTigerDirectoryForIndexes
is_ready() { grep -qi 'waiting for connections' $work/log; }
start_server TERM mongod "$@" --dbpath="$directory" --bind_ip=127.0.0.1 --nounixsocket \
    --setParameter=ttlMonitorEnabled=false
"""

# An entrypoint need not replace itself with the server.
_START = rf"""
[ -d {SOCKETS} ] || mkdir -m 777 {SOCKETS}
start_server $signal "$@"
! read -r pid 2> /dev/null < "$pid_file" || echo "$signal $pid" > $work/server
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class TemporaryServer:
    job: Job
    directory: str
    command: ServerCommand
    user: str
    """Starts the command. If this is "", the container's user does, and the entrypoint may change to another."""
    sockets: str
    script: str
    """Sets the environment, `signal` and `pid_file`, and defines `is_ready`."""
    private_options: Sequence[str]
    """They follow the service's own, and so overrule them."""

    async def start(self, *options: str) -> None:
        """Start the server with further options, and return once it admits clients. Raises ToolFailed."""
        command = self.command
        await self._run(_START, *command.launcher, *command.options, *self.private_options, *options)

    async def execute(self, *mode: str, source: str = "") -> str:
        """Run the server's program in a mode that ends by itself, and return its output. Raises ToolFailed."""
        command = self.command
        words = (*command.launcher, *mode, *command.options, *self.private_options)
        return await self._run('"$@"', *words, source=source)

    async def read_errors(self, *mode: str) -> str:
        """Return all that the program prints in such a mode, in English, even if it fails."""
        words = (*self.command.launcher, *mode, *self.command.options)
        return await self._run('LC_ALL=C "$@" 2>&1 || true', *words)

    async def stop(self) -> None:
        """Shut the server down cleanly. Root may lack the capability to signal it."""
        await self.job.run("stop_server", user=await self.find_owner())

    async def find_owner(self) -> str:
        """Return the files' user and group, which the entrypoint may have changed."""
        return await _find_owner(self.job, self.directory)

    async def _run(self, script: str, *words: str, source: str = "") -> str:
        whole = f"directory=$1 sockets=$2; shift 2\n{self.script}{script}"
        return await self.job.run(whole, self.directory, self.sockets, *words, user=self.user, source=source)


async def _find_owner(job: Job, directory: str) -> str:
    return (await job.run('stat -Lc %u:%g "$1"', directory)).strip()


async def prepare_postgresql(
    job: Job, container: ContainerSpec, directory: str, *, sockets: str = SOCKETS, previous: str = ""
) -> TemporaryServer:
    """Return a server for the files in `directory`, which admits every role at its socket, and nobody else.

    Nothing in it writes by itself: no autovacuum, extension's scheduler or subscription. `container` is the real
    service's. `previous` has the files that the real server last ran on, if those are others."""
    command, user = find_server_command(container, await job.read_image(), POSTGRESQL.programs), ""
    if command is None:  # only the last server knows which libraries the script has named
        recorded = await job.run('cat "$1/postmaster.opts" 2> /dev/null || true', previous or directory)
        options = tuple(f"--{setting}" for setting in _PRELOADED.findall(recorded)[-1:])
        command, user = ServerCommand(POSTGRESQL.programs, options), await _find_owner(job, directory)
    settings = (
        *(f"data_directory={directory}", f"hba_file={WORK_DIRECTORY}/hba.conf", "ssl=off"),
        *(
            "port=5432",
            "listen_addresses=",
            f"unix_socket_directories={sockets}",
            "unix_socket_permissions=0777",
        ),
        *("synchronous_standby_names=", "autovacuum=off", "max_worker_processes=0"),
        *("logging_collector=off", "log_destination=stderr"),
        *("log_statement=none", "log_min_duration_statement=-1"),
    )
    return TemporaryServer(
        job=job,
        directory=directory,
        command=command,
        user=user,
        sockets=sockets,
        script=_POSTGRESQL,
        private_options=("-D", directory, *(f"--{setting}" for setting in settings)),
    )


async def find_superuser(server: TemporaryServer) -> str:
    """Return the superuser that initdb made, which the variables may no longer name. PostgreSQL must not run."""
    # Hexadecimal survives the prompts of this mode.
    question = (
        "SELECT 'name:' || encode(convert_to(rolname::text, 'UTF8'), 'hex') FROM pg_authid WHERE oid = 10"
    )
    alone = replace(server, private_options=(*server.private_options, "template1"))
    answer = await alone.execute("--single", source=question + "\n")
    return bytes.fromhex("".join(re.findall(r' = "name:([0-9a-f]+)"', answer))).decode()


async def prepare_mysql(job: Job, container: ContainerSpec, directory: str) -> TemporaryServer:
    """Return a server of MySQL or MariaDB for the files in `directory`. `MYSQL_CLIENT` reaches it.

    Without the grant tables no password is needed, which may be a random one, and no scheduled event runs."""
    command, user = find_server_command(container, await job.read_image(), MYSQL_PROGRAMS), ""
    if command is None:
        program = (await job.run("command -v mariadbd || echo mysqld")).strip()
        command, user = ServerCommand((program,), ()), await _find_owner(job, directory)
    options = (
        *(f"--datadir={directory}", f"--socket={SOCKETS}/socket", f"--pid-file={SOCKETS}/pid"),
        *("--skip-log-error", "--skip-networking", "--skip-grant-tables", "--loose-skip-mysqlx"),
        *("--loose-wsrep-on=OFF", "--loose-skip-slave-start", "--loose-innodb-buffer-pool-load-at-startup=0"),
    )
    return TemporaryServer(
        job=job,
        directory=directory,
        command=command,
        user=user,
        sockets=SOCKETS,
        script=_MYSQL,
        private_options=options,
    )


async def start_mongodb(job: Job, directory: str) -> None:
    """Start a server for the files in `directory` as their owner, and return once it admits clients."""
    await job.run(_START_MONGODB, directory, user=await _find_owner(job, directory))


def describe_container(container: ContainerSpec, data: Mount, directory: str) -> ContainerSpec:
    """Return the service's container with its files, which are in `directory`, on the mount `data`.

    It can change no other data, and runs no init scripts."""
    others = (mount for mount in container.mounts if clean_path(mount.target) != clean_path(data.target))
    mounts = [_harmless(mount, directory) for mount in others if not is_within(mount.target, _INIT_SCRIPTS)]
    return replace(
        container,
        mounts=(*mounts, data, Mount(type="tmpfs", target=_INIT_SCRIPTS)),
        configs=tuple(file for file in container.configs if not is_within(file.target, _INIT_SCRIPTS)),
        secrets=tuple(file for file in container.secrets if not is_within(file.target, _INIT_SCRIPTS)),
        stop_grace_period=_STOP_TIMEOUT,
    )


def _harmless(mount: Mount, directory: str) -> Mount:
    if mount.type == "tmpfs" or mount.read_only or not mount.source:
        return mount
    is_around_data = is_within(directory, mount.target)
    if is_around_data or any(is_within(mount.target, path) for path in _RUNTIME_DIRECTORIES):
        return Mount(type="tmpfs", target=mount.target)
    return replace(mount, read_only=True)

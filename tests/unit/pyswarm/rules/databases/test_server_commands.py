"""How a container starts its server, and which programs it needs."""

import pytest

from pyswarm.rules.databases.server_commands import ServerCommand, find_server_command, list_needed_programs
from pyswarm.specs import ContainerSpec, Healthcheck, Mount

ENTRY = "docker-entrypoint.sh"
IMAGE = {"Entrypoint": [ENTRY], "Cmd": ["postgres", "-c", "config_file=/own"]}


@pytest.mark.parametrize(
    ("command", "args", "launcher", "options"),
    [
        (None, None, f"{ENTRY} postgres", "-c config_file=/own"),
        (None, "postgres -N 5", f"{ENTRY} postgres", "-N 5"),
        (None, "-N 5", ENTRY, "-N 5"),
        (None, f"{ENTRY} /bin/postgres -N 5", f"{ENTRY} {ENTRY} /bin/postgres", "-N 5"),
        ("postgres", "-N 5", "postgres", "-N 5"),
        ("bash /own.sh", "postgres", "bash /own.sh postgres", ""),
        ("/own.sh", None, None, None),
        ("sh", "-c postgres", None, None),
        (None, "bash -ec postgres", None, None),
        (None, "su postgres -c postgres", None, None),
    ],
)
def test_a_temporary_server_gets_the_entrypoint_and_the_options(command, args, launcher, options):
    container = ContainerSpec(command=command and tuple(command.split()), args=args and tuple(args.split()))
    expected = launcher and ServerCommand(tuple(launcher.split()), tuple(options.split()))
    assert find_server_command(container, IMAGE, ("postgres",)) == expected


@pytest.mark.parametrize(
    ("test", "programs"),
    [
        (("CMD", "mysqladmin", "ping"), "mysqladmin"),
        (("CMD-SHELL", "mysqladmin ping -p$(cat /run/secrets/a) || exit 1"), "mysqladmin exit"),
        (("CMD", "bash", "-c", "MYSQL_PWD='a; b' mysql -e 'DO 1' 2>&1 | grep -q 1"), "mysql grep"),
        (("CMD-SHELL", "mariadb-admin ping || mysqladmin ping"), ""),
        (("CMD-SHELL", "if command -v mysqladmin; then mysqladmin ping; fi"), ""),
        (("CMD-SHELL", "exec 3<> /dev/tcp/localhost/3306"), ""),
        (("CMD-SHELL", "echo 'open"), ""),
        (("CMD", "/scripts/check.sh"), ""),
        (("NONE",), ""),
        ((), "inherited"),
    ],
)
def test_only_the_programs_that_a_health_check_surely_runs_must_be_in_the_image(test, programs):
    container = ContainerSpec(
        args=("mysqld",), healthcheck=Healthcheck(test=test), mounts=(Mount(source="a", target="/scripts"),)
    )
    needed = list_needed_programs(container, IMAGE | {"Healthcheck": {"Test": ["CMD", "inherited"]}})
    assert needed == dict.fromkeys(programs.split(), "health check") | dict.fromkeys(
        (ENTRY, "mysqld"), "command"
    )

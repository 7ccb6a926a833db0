"""A lab's plan: names, addresses, and the checks made before anything is created."""

import json
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.commands import lab as commands
from cli.commands.cluster import init, join
from cli.commands.restore import restore
from cli.machine.lab import Lab, isolation_defaults
from pyswarm.errors import Invalid, NotFound, PyswarmError
from pyswarm.host import daemons
from tests.unit.answers import read_answer
from tests.unit.cli_manager import Program

LAB = Lab(name="lab", directory=Path("/nowhere/lab"), subnet="198.18.97.0/24", managers=2, workers=3)


def test_machines() -> None:
    assert [(m.name, m.role, m.address) for m in LAB.machines] == [
        ("m1", "manager", "198.18.97.1"),
        ("m2", "manager", "198.18.97.2"),
        ("w1", "worker", "198.18.97.3"),
        ("w2", "worker", "198.18.97.4"),
        ("w3", "worker", "198.18.97.5"),
    ]
    assert LAB.gateway == "198.18.97.254"
    first = LAB.machines[0]
    assert (first.link, first.cgroup) == ("lab-m1", "/lab-m1")
    assert first.environment["PYSWARM_STATE_DIR"] == "/nowhere/lab/m1/state"
    assert first.argv(["ip", "link"]) == [
        "nsenter",
        "--net=/nowhere/lab/m1/net",
        "--uts=/nowhere/lab/m1/uts",
        "--",
        "ip",
        "link",
    ]


def test_link_names_fit_the_kernels_length_limit() -> None:
    widest = Lab(name="abcdefg", directory=Path("/x"), subnet="198.18.0.0/16", managers=99, workers=1)
    assert max(len(machine.link) for machine in widest.machines) <= 15


@pytest.mark.parametrize("which", ["w2", "4", "198.18.97.4"])
def test_a_machine_by_name_number_or_address(which: str) -> None:
    assert LAB.machine(which).name == "w2"


def test_the_error_for_an_unknown_machine_lists_the_existing_ones() -> None:
    with pytest.raises(NotFound, match="no such machine: w9: the lab has m1, m2, w1, w2, w3"):
        LAB.machine("w9")


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ({"name": "Lab"}, "lab name"),
        ({"name": "eightlet"}, "lab name"),
        ({"disk": 2}, "--disk of 2 bytes is too small"),
        ({"memory": 0}, "--memory of 0 bytes is too small"),
        ({"managers": 0}, "at least one manager"),
        ({"workers": 100}, "too many"),
        ({"subnet": "198.18.0.1/24"}, "host bits"),
        ({"subnet": "198.18.0.0/30"}, "no room"),
    ],
)
def test_invalid_lab_settings_are_refused(
    options: dict[str, object], complaint: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr("shutil.which", lambda program: f"/bin/{program}")  # pyright: ignore[reportUnknownLambdaType]
    with pytest.raises(Invalid, match=complaint):
        Lab.up(**{"directory": tmp_path / "lab", **options})  # type: ignore[arg-type]  # a table of keyword arguments
    assert not (tmp_path / "lab").exists()


def test_the_error_for_a_missing_lab_says_how_to_create_one(tmp_path: Path) -> None:
    with pytest.raises(PyswarmError, match="no such lab: lab: create one with `pyswarm lab up`"):
        Lab.load("lab", tmp_path)


def test_a_relative_lab_directory_becomes_absolute(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "here").mkdir()
    settings = {"name": "lab", "subnet": "198.18.97.0/24", "managers": 1, "workers": 0}
    (tmp_path / "here" / "lab.json").write_text(json.dumps(settings))
    assert Lab.load("lab", Path("here")).machines[0].state == tmp_path / "here" / "m1" / "state"


def test_a_program_reads_the_daemons_logs(tmp_path: Path) -> None:
    settings = {"name": "lab", "subnet": "198.18.97.0/24", "managers": 1, "workers": 0}
    (tmp_path / "lab.json").write_text(json.dumps(settings))
    (logs := tmp_path / "m1/state/log").mkdir(parents=True)
    for daemon in ("agent", "manager"):
        (logs / f"{daemon}.log").write_text(f"old\n{daemon} is up\n")
    arguments = ["lab", "logs", f"--lab-dir={tmp_path}", "--format=json", "-n1", "m1"]
    result = CliRunner().invoke(Program("pyswarm"), arguments)
    read_answer("lab logs", result)
    lines = [json.loads(line) for line in result.stdout.splitlines()]
    assert lines == [{"daemon": daemon, "text": f"{daemon} is up"} for daemon in ("agent", "manager")]


def test_a_machine_does_not_use_the_systemd_of_its_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(daemons, "systemd_runs", lambda: True)
    assert daemons.choose_service_manager() == "systemd"
    (machine,) = Lab(name="lab", directory=tmp_path, subnet="198.18.0.0/24", managers=1, workers=0).machines
    monkeypatch.setattr("os.environ", machine.environment)
    assert daemons.choose_service_manager() == "supervisor"


@pytest.mark.parametrize("command", [init, join, restore])
def test_a_machine_that_is_set_up_by_hand_keeps_its_own_cgroup(command, monkeypatch) -> None:
    for name, value in isolation_defaults(LAB.machines[0]).items():
        monkeypatch.setenv(name, value)
    options = command.make_context(command.name, [], resilient_parsing=True).params
    assert (options["cgroup_parent"], options["link_prefix"]) == ("/lab-m1", "labm1")


@pytest.mark.parametrize("separator", [[], ["--"]])
def test_exec_takes_a_separator_before_the_command(separator, monkeypatch) -> None:
    executed = []
    monkeypatch.setattr(commands.Lab, "load", lambda name, directory: LAB)
    monkeypatch.setattr(os, "execvpe", lambda program, argv, environment: executed.append(argv))
    CliRunner().invoke(commands.exec_command, ["m1", *separator, "ls", "--", "-x"], catch_exceptions=False)
    assert executed == [LAB.machine("m1").argv(["ls", "--", "-x"])]

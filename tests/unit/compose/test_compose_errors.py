"""Error messages for invalid Compose files: every problem is reported with its position and a fix."""

import os
import resource
import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest
import yaml

from compose.errors import ComposeErrors
from compose.files import PIPE_TIMEOUT
from compose.load import list_variables, load_project, load_template
from compose.project import Project, render
from compose.start import find_files
from tests.unit.timing import cpu_limit


def _load(directory: Path, files: Mapping[str, str | bytes], **options: object) -> Project:
    for name, text in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
    environ = options.pop("environ", {})
    named = [directory / str(name) for name in options.pop("load", ["compose.yml"])]  # pyright: ignore[reportGeneralTypeIssues]
    return load_project(named, environ=environ, project_name="p", **options)  # pyright: ignore[reportArgumentType]


def _problems(directory: Path, files: Mapping[str, str | bytes], **options: object) -> list[str]:
    with pytest.raises(ComposeErrors) as caught:
        _load(directory, files, **options)
    return [str(problem).replace(f"{directory}/", "") for problem in caught.value.problems]


def test_all_errors_are_reported_together_with_positions_and_suggestions(tmp_path: Path) -> None:
    text = """\
services:
  web:
    image: nginx
    enviroment:
      A: 1
    ports:
      - 80:80
      - "99999:80"
    deploy:
      replica: 2
      resources:
        limits:
          memory: 50
    networks: [frnt]
networks:
  front: {}
"""
    assert _problems(tmp_path, {"compose.yml": text}) == [
        'compose.yml:4:5: services.web: unknown key "enviroment" (did you mean "environment"?)',
        'compose.yml:8:9: services.web.ports[1]: "99999" is above 65535, the highest port',
        'compose.yml:10:7: services.web.deploy: unknown key "replica" (did you mean "replicas"?)',
        "compose.yml:13:19: services.web.deploy.resources.limits.memory: must be a size such as 64m, "
        'not a number: write "50" in quotes',
        'compose.yml:14:16: services.web.networks.frnt: network "frnt" is not defined (did you mean "front"?)',
    ]


def test_the_offending_line_with_a_caret(tmp_path: Path) -> None:
    with pytest.raises(ComposeErrors) as caught:
        _load(tmp_path, {"compose.yml": "services:\n  web:\n    imag: x\n"})
    lines = caught.value.pretty().splitlines()
    assert lines[1] == "    3 |     imag: x"
    assert lines[2] == "      |     ^"


def test_an_invalid_interpolated_value_names_its_variable(tmp_path: Path) -> None:
    text = "services:\n  a:\n    image: x\n    scale: ${COUNT}\n"
    assert _problems(tmp_path, {"compose.yml": text}, environ={"COUNT": "many"}) == [
        "compose.yml:4:12: services.a.scale: the value is not a whole number (from ${COUNT})"
    ]


def test_positions_are_kept_through_include_extends_and_override(tmp_path: Path) -> None:
    files = {
        "compose.yml": "include: [sub/inc.yml]\nservices:\n  a: {extends: {file: base.yml, service: b}}\n",
        "override.yml": "services:\n  a:\n    ports: [x]\n",
        "sub/inc.yml": "services:\n  c: {image: x, tty: perhaps}\n",
        "base.yml": "services:\n  b:\n    image: x\n    restart: sometimes\n",
    }
    assert _problems(tmp_path, files, load=["compose.yml", "override.yml"]) == [
        'sub/inc.yml:2:22: services.c.tty: "perhaps" is not true or false',
        'base.yml:4:14: services.b.restart: "sometimes" is not one of no, always, on-failure[:times], '
        "unless-stopped",
        'override.yml:3:13: services.a.ports[0]: "x" is not a port or a range of ports',
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "compose.yml: the file is empty: it must define services"),
        ("[a]", "compose.yml:1:1: the file must contain a mapping with services"),
        ("services:\n\ta: 1", "compose.yml:2:1: tabs cannot indent YAML: use spaces"),
        ("a: 1\na: 2", 'compose.yml:2:1: key "a" is set twice in one mapping (first at compose.yml:1:1)'),
        (
            "a: *b",
            "compose.yml:1:4: the alias has no anchor before it: define one, or quote a value that begins with *",
        ),
        ("a: &b [*b]", "compose.yml:1:8: alias *b is inside its own anchor"),
        ("1: a", 'compose.yml:1:1: key 1 is not a string: write "1" in quotes'),
        ("? [a]\n: b", "compose.yml:1:3: a mapping's key must be a string, not a collection"),
        (
            "a: !foo b",
            "compose.yml:1:4: unknown tag: use !reset or !override, or quote a value that begins with !",
        ),
        (
            "a: !!binary YQ==",
            "compose.yml:1:4: YAML binary values (!!binary) are not supported: write the value as text",
        ),
        ("a: !!int x", "compose.yml:1:4: the value is not of type !!int"),
        ("a: {<<: 5}", "compose.yml:1:9: the YAML merge key << takes a mapping or a list of mappings"),
        (b"a: \xff\xfea", "compose.yml is not UTF-8 (line 1): save it as UTF-8"),
        ("a: \x01", "compose.yml:1:4: character '\\x01' is not allowed in YAML"),
    ],
)
def test_mistakes_in_the_yaml(tmp_path: Path, text: str | bytes, message: str) -> None:
    assert _problems(tmp_path, {"compose.yml": text}) == [message]


@pytest.mark.parametrize(
    "data",
    [
        b"\xef\xbb\xbfservices: {a: {image: x}}\n",
        "services: {a: {image: x}}\n".encode("utf-16"),
        b"services:\r\n  a:\r\n    image: x\r\n",
        b"services: {a: {image: x}}",
        b"%YAML 1.2\n---\nservices: {a: {image: x}}\n...\n",
    ],
)
def test_byte_order_marks_and_line_ends(tmp_path: Path, data: bytes) -> None:
    assert _load(tmp_path, {"compose.yml": data}).services["a"].image == "x"


def test_yes_and_no_stay_strings_as_in_docker_compose(tmp_path: Path) -> None:
    text = "services: {a: {image: x, environment: {N: no, Y: yes, T: true, O: on, F: off}, tty: yes}}"
    project = _load(tmp_path, {"compose.yml": text})
    expected = {"N": "no", "Y": "yes", "T": "true", "O": "on", "F": "off"}
    assert dict(project.services["a"].environment) == expected
    assert project.services["a"].tty is True
    assert [warning.message for warning in project.warnings] == ['"yes" is a string in YAML 1.2: write true']


LAUGHS = "\n".join(
    ["x-0: &x0 [lol, lol, lol, lol, lol, lol, lol, lol, lol]"]
    + [f"x-{n}: &x{n} [{', '.join([f'*x{n - 1}'] * 9)}]" for n in range(1, 10)]
)
LAUGHS_SMALL = "\n".join(LAUGHS.splitlines()[:5]) + "\nservices: {}"
"""Expands to about 60,000 values when its aliases are followed."""
HOSTILE = {
    "laughs": (LAUGHS, "contains more than 150000 values"),
    "flow": ("a: " + "[" * 900, "nested more than 64 levels"),
    "deeper flow": ("a: " + "[" * 100_000, "nesting depth"),
    "maps": ("{a: " * 100_000, "nested more than 64 levels"),
    "blocks": ("\n".join(" " * n + "a:" for n in range(2000)), "nested more than 64 levels"),
    "large": ("a: " + "x" * 5_000_000, "larger than 4194304 bytes"),
    "wide": ("services:\n" + "".join(f"  s{n}: {{imge: x}}\n" for n in range(5_000)), "unknown key"),
    "list": ("x: [" + "1," * 300_000 + "1]", "contains more than 150000 values"),
    "nested variables": ("services: {a: {image: '" + "${A:-" * 5000 + "x" + "}" * 5000 + "'}}", "nested"),
    "dollars": ("services: {a: {image: '" + "${" * 100_000 + "'}}", "invalid interpolation"),
    "ports": (
        "services: {a: {image: x, ports: ['1-65535', '1-65535/udp', '0-65536']}}",
        "more than 16384 ports",
    ),
    "number": ("services: {a: {image: x, scale: " + "9" * 100_000 + "}}", "not a"),
    "duration": ("services: {a: {image: x, stop_grace_period: '" + "9" * 100_000 + "h'}}", "not a duration"),
    "merge": ("x: &a {b: 1}\ny: {" + ", ".join(["<<: *a"] * 2) + "}", '"<<" is set twice'),
    "depth of extends": (
        "services:\n  s0: {image: x}\n"
        + "".join(f"  s{n}: {{extends: s{n - 1}}}\n" for n in range(900, 0, -1)),
        'chain of "extends" is longer than 100',
    ),
}


@pytest.mark.parametrize("name", HOSTILE)
def test_hostile_input_is_refused_with_bounded_time_and_output(tmp_path: Path, name: str) -> None:
    text, expected = HOSTILE[name]
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    with cpu_limit(3.0):
        problems = _problems(tmp_path, {"compose.yml": text})
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 200 * 1024
    assert any(expected in problem for problem in problems), problems[:3]
    assert len(problems) <= 200


def test_include_and_extends_cycles(tmp_path: Path) -> None:
    files = {
        "compose.yml": "include: [b.yml]\nservices: {a: {image: x}}\n",
        "b.yml": "include: [compose.yml]\nservices: {b: {image: x}}\n",
    }
    assert _problems(tmp_path, files) == [
        f"b.yml:1:11: include[0]: files include each other: {tmp_path}/compose.yml -> {tmp_path}/b.yml -> "
        f"{tmp_path}/compose.yml".replace(f"{tmp_path}/", "")
    ]
    text = "services:\n  a: {extends: b}\n  b: {extends: {file: compose.yml, service: a}}\n"
    problems = _problems(tmp_path, {"compose.yml": text})
    assert any("services extend each other: a (compose.yml) -> b" in problem for problem in problems)


def test_a_missing_file_is_reported_where_it_is_referenced(tmp_path: Path) -> None:
    files = {
        "compose.yml": "include: [no.yml]\nservices:\n  a: {image: x, env_file: no.env}\n"
        "  b: {extends: {file: no2.yml, service: q}}\n"
    }
    assert _problems(tmp_path, files) == [
        "compose.yml:1:11: include[0]: cannot read no.yml: no such file or directory",
        "compose.yml:3:27: services.a.env_file[0]: env file no.env not found: no such file or directory",
        "compose.yml:4:23: services.b.extends: cannot read no2.yml: no such file or directory",
    ]


def test_env_file_mistakes_point_into_the_file(tmp_path: Path) -> None:
    files = {"compose.yml": "services: {a: {image: x, env_file: e.env}}", "e.env": "A=1\nB C=2\n"}
    assert _problems(tmp_path, files) == [
        "e.env:2:1: services.a.env_file[0]: the variable's name contains a space: write NAME=value"
    ]


def test_cycles_of_dependencies_are_named(tmp_path: Path) -> None:
    text = (
        "services:\n  a: {image: x, depends_on: [b]}\n  b: {image: x, links: [c]}\n"
        "  c: {image: x, depends_on: [a]}\n"
    )
    assert _problems(tmp_path, {"compose.yml": text}) == [
        "compose.yml:4:30: services.c.depends_on: dependency cycle: a -> b -> c -> a"
    ]


def test_strict_turns_warnings_into_errors(tmp_path: Path) -> None:
    files = {"compose.yml": 'version: "3"\nservices: {a: {image: "x:${NOPE}"}}\n'}
    project = _load(tmp_path, files)
    shown = [str(warning).replace(f"{tmp_path}/", "") for warning in project.warnings]
    assert shown == [
        'compose.yml:2:23: services.a.image: variable "NOPE" is not set: it becomes an empty string',
        'compose.yml:1:1: version: "version" is obsolete and ignored: remove it',
    ]
    assert _problems(tmp_path, files, strict=True) == shown


def test_default_files(tmp_path: Path) -> None:
    with pytest.raises(ComposeErrors, match="no Compose file in"):
        find_files(tmp_path / "none", {})
    (tmp_path / "deep" / "er").mkdir(parents=True)
    for name in ("docker-compose.yml", "compose.yml", "compose.override.yml"):
        (tmp_path / name).write_text("services: {}")
    expected = (tmp_path / "compose.yml", tmp_path / "compose.override.yml")
    assert find_files(tmp_path / "deep" / "er", {}) == expected
    named = find_files(tmp_path, {"COMPOSE_FILE": "a.yml:b.yml"})
    assert named == (tmp_path / "a.yml", tmp_path / "b.yml")
    piped = find_files(tmp_path, {"COMPOSE_FILE": "a.yml|b.yml", "COMPOSE_PATH_SEPARATOR": "|"})
    assert piped == (tmp_path / "a.yml", tmp_path / "b.yml")


def test_standard_input(tmp_path: Path) -> None:
    project = load_project(
        ["-"],
        project_directory=tmp_path,
        environ={},
        stdin=lambda: "services: {a: {image: x, volumes: [./d:/d]}}",
    )
    assert project.services["a"].volumes[0].source == str(tmp_path / "d")
    with pytest.raises(ComposeErrors, match=r"^<stdin>:1:16: services.a: unknown key"):
        load_project(["-"], project_directory=tmp_path, environ={}, stdin=lambda: "services: {a: {imag: x}}")


def test_obsolete_keys_name_their_replacement(tmp_path: Path) -> None:
    text = "services: {a: {image: x, log_driver: y, net: host}}"
    assert _problems(tmp_path, {"compose.yml": text}) == [
        'compose.yml:1:26: services.a: unknown key "log_driver": write "logging.driver"',
        'compose.yml:1:41: services.a: unknown key "net": write "network_mode"',
    ]


def test_variables_from_the_environment_and_env_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "a.env").write_text(
        "A=a\nCOMPOSE_FILE=named.yml\nCOMPOSE_PROFILES=p\nCOMPOSE_PROJECT_NAME=given\n"
    )
    (tmp_path / ".env").write_text("A=default\n")
    text = (
        "services: {a: {image: 'x:${A}', profiles: [p], working_dir: $PWD, hostname: $COMPOSE_PROJECT_NAME}}"
    )
    (tmp_path / "named.yml").write_text(text)
    project = load_project([], environ={"COMPOSE_ENV_FILES": "a.env"})
    service = project.services["a"]
    assert (project.name, service.image, service.hostname) == ("given", "x:a", "given")
    assert service.working_dir == str(tmp_path)
    assert load_project(["named.yml"], environ={"A": "wins"}, profiles=["p"]).services["a"].image == "x:wins"
    assert load_project(["named.yml"], environ={}, profiles=["*"]).services["a"].image == "x:default"
    off = load_project(["named.yml"], environ={"COMPOSE_DISABLE_ENV_FILE": "1"}, profiles=["p"])
    assert off.services["a"].image == "x:"
    assert load_project(["named.yml"], environ={}).services == {}


@pytest.mark.parametrize(
    ("snippet", "path"),
    [
        ("links: [q]", "services.a.links"),
        ("ipc: 'service:q'", "services.a.ipc"),
        ("network_mode: 'service:q'", "services.a.network_mode"),
        ("volumes_from: ['q:ro']", "services.a.volumes_from"),
        ("depends_on: [q]", "services.a.depends_on.q"),
    ],
)
def test_undefined_services_are_reported_where_they_are_named(
    tmp_path: Path, snippet: str, path: str
) -> None:
    problems = _problems(tmp_path, {"compose.yml": f"services: {{a: {{image: x, {snippet}}}}}"})
    assert [problem.split(": ", 1)[1] for problem in problems] == [f'{path}: service "q" is not defined']


def test_hints_quote_numbers_as_they_were_written(tmp_path: Path) -> None:
    problems = _problems(
        tmp_path, {"compose.yml": "services: {a: {image: 1.10, hostname: 0x1F, user: 1_000}}"}
    )
    assert [problem.rsplit(": ", 1)[1] for problem in problems] == [
        'write "1.10" in quotes',
        'write "0x1F" in quotes',
        'write "1_000" in quotes',
    ]


def test_hostile_environment_files(tmp_path: Path) -> None:
    with cpu_limit(5.0):
        files = {"compose.yml": "services: {a: {image: x, env_file: e.env}}", "e.env": "A=1\n" * 130_000}
        assert _load(tmp_path, files).services["a"].environment == {"A": "1"}
        files["e.env"] = "A=1\n" * 150_000
        assert "larger than 524288 bytes" in _problems(tmp_path, files)[0]
        files["e.env"] = 'A="' + "x\n" * 200_000
        assert "has no closing" in _problems(tmp_path, files)[0]


def test_many_includes_share_one_budget(tmp_path: Path) -> None:
    files = {f"{n}.yml": LAUGHS_SMALL for n in range(100)}
    files["compose.yml"] = f"include: [{', '.join(files)}]\nservices: {{a: {{image: x}}}}\n"
    with cpu_limit(15.0):
        problems = _problems(tmp_path, files)
    assert any("contain more than 400000 values in total" in problem for problem in problems)


def test_variables_are_listed_without_values(tmp_path: Path) -> None:
    (tmp_path / "a.yml").write_text("services: {a: {image: 'x:${A:?}', scale: '${B:-2}'}}")
    found = list_variables([tmp_path / "a.yml", "-"], environ={}, stdin=lambda: "x-c: $C")
    assert [(variable.name, variable.required, variable.default) for variable in found] == [
        ("A", True, ""),
        ("B", False, "2"),
        ("C", False, ""),
    ]


def test_interpolation_can_be_turned_off(tmp_path: Path) -> None:
    (tmp_path / "a.yml").write_text(
        "services: {a: {image: 'x:${A:?}', scale: '$N', ports: ['${P}:80', '${Q}:80', '81:81'], mem_limit: '${M}', "
        "environment: {HOME: , B: '$$x'}, volumes: ['./${D}:/d'], extra_hosts: ['${H}'], restart: '$R'}}"
    )
    (tmp_path / "b.yml").write_text("services: {a: {ports: ['${P}:80'], labels: {k: '${L}'}}}")
    value = load_template(
        [tmp_path / "a.yml", tmp_path / "b.yml"], environ={"HOME": "/root"}, project_name="p"
    )
    service = value["services"]["a"]  # pyright: ignore[reportIndexIssue, reportUnknownVariableType]
    expected = {
        "image": "x:${A:?}",
        "scale": "$N",
        "mem_limit": "${M}",
        "environment": {"HOME": None, "B": "$$x"},
        "extra_hosts": ["${H}"],
        "restart": "$R",
        "labels": {"k": "${L}"},
    }
    assert {key: service[key] for key in expected} == expected
    assert service["ports"][:2] == ["${P}:80", "${Q}:80"]
    assert service["volumes"][0]["source"] == str(tmp_path / "${D}")
    (tmp_path / "c.yml").write_text("services: {a: {imag: x, scale: many}}")
    with pytest.raises(ComposeErrors, match="did you mean"):
        load_template([tmp_path / "c.yml"], environ={}, project_name="p")


def test_a_one_letter_volume_name_is_treated_as_a_windows_drive(tmp_path: Path) -> None:
    project = _load(tmp_path, {"compose.yml": "services: {a: {image: x, volumes: ['v:/data']}}"})
    assert "treated as a Windows drive" in project.warnings[0].message


def test_a_pipe_without_a_writer_times_out(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    problems = _problems(
        tmp_path, {"compose.yml": "include: [pipe]\nservices: {a: {image: x, env_file: [./pipe]}}\n"}
    )
    assert any("timed out waiting for data from this pipe" in problem for problem in problems)


def test_a_slow_command_that_writes_the_file_is_waited_for() -> None:
    """As in `stack deploy -c <(sops --decrypt compose.yml)`."""
    pause = f"sleep {PIPE_TIMEOUT * 1.5}"
    script = f"{pause}; echo services:; {pause}; echo '  a: {{image: piped}}'"
    with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE) as writer:
        project = load_project([f"/dev/fd/{writer.stdout.fileno()}"], project_name="p", environ={})
    assert project.services["a"].image == "piped"


def test_a_pipe_with_a_writer_is_read(tmp_path: Path) -> None:
    reader, writer = os.pipe()
    os.write(writer, b"services: {a: {image: piped}}\n")
    os.close(writer)
    try:
        project = load_project([f"/dev/fd/{reader}"], project_name="p", environ={})
    finally:
        os.close(reader)
    assert project.services["a"].image == "piped"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            'services: {a: {image: x, environment: ["DEBUG = true"]}}',
            '1:40: services.a.environment[0]: "DEBUG " ends with a space: write DEBUG=value',
        ),
        (
            'services: {a: {image: x, environment: ["A=${B:?}"]}}',
            "1:40: services.a.environment[0]: required variable B is missing a value",
        ),
        (
            "services: {a: {image: x}}\njobs: {b: {image: x, triggers: {manual: true}}}",
            '2:1: unknown key "jobs": write each job under "services:", with `x-pyswarm: {schedule: "0 3 * * *"}` for '
            "a schedule, or with `profiles: [manual]` to start it only with `pyswarm compose run`",
        ),
        (
            "services:\n  a: {image: x}\n  volumes:\n    data:\n",
            '3:3: services.volumes: "volumes" is not a service: to define the project\'s volumes, write it without '
            "indentation",
        ),
        (
            "services:\n  a:\n    image: x\n    command: echo a\\\n",
            "4:14: services.a.command: ends with a backslash: remove it, or double it",
        ),
        (
            "services:\n  a:\n    image: @x\n",
            '3:12: invalid YAML: a value that begins with @ must be quoted: "@..."',
        ),
        (
            "services:\n  a:\n    image: `x`\n",
            '3:12: invalid YAML: a value that begins with ` must be quoted: "`..."',
        ),
        (
            "services:\n  a:\n    image:\N{NO-BREAK SPACE}x\n    tty: true\n",
            "3:11: invalid YAML: found a special space character (U+00A0): replace it with a normal space",
        ),
        (
            "services: {a: {image: x, volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1.5}}]}}",
            '1:76: services.a.volumes[0].tmpfs.size: must be a size such as 64m, not a number: write "1.5" in quotes',
        ),
    ],
)
def test_one_mistake_gives_one_error_with_its_fix(tmp_path: Path, text: str, expected: str) -> None:
    assert _problems(tmp_path, {"compose.yml": text}) == [f"compose.yml:{expected}"]


def test_files_that_docker_compose_accepts_silently_are_accepted(tmp_path: Path) -> None:
    text = """\
x-base: &base {image: x}
services:
  a:
    !!merge <<: *base
    deploy: {restart_policy: {condition: unless-stopped}}
"""
    assert _load(tmp_path, {"compose.yml": text}).services["a"].image == "x"


def test_the_project_is_named_as_docker_compose_would(tmp_path: Path) -> None:
    (tmp_path / "compose.yml").write_text("name: My App\nservices: {a: {image: x}}\n")
    project = load_project([tmp_path / "compose.yml"], environ={})
    assert (project.name, [each.path for each in project.warnings]) == ("myapp", ["name"])


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"\nA=hunter\xe9\n", "is not UTF-8 (line 2)"),
        ("A=hunter".encode("utf-16"), "is not UTF-8 (line 1)"),
        ("A=hunter".encode("utf-16-le"), "contains NUL bytes, as a file in UTF-16 does"),
    ],
)
def test_an_env_file_must_be_utf8(tmp_path: Path, data: bytes, cause: str) -> None:
    files = {"compose.yml": "services: {a: {image: 'x:$A'}}", ".env": data}
    assert _problems(tmp_path, files) == [f".env {cause}: save it as UTF-8"]


def test_yaml_output_omits_nulls_that_older_parsers_refuse(tmp_path: Path) -> None:
    project = _load(tmp_path, {"compose.yml": "services: {a: {image: x, deploy: {replicas: 2}}}"})
    text = render(project.canonical(), "yaml")
    assert "command" not in text
    assert "ipam" not in text
    assert "resources" not in text
    assert '"command": null' in render(project.canonical(), "json")


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("web: {image: x}", 'services belong under "services:"'),
        ("services: {a: {image: x, update_config: {}}}", 'write "deploy.update_config"'),
        ("services: {a: {image: '${TAG'}}", "close ${ with }"),
        ("services: {a: {image: '${IMAGE}'}}", "${IMAGE} is empty"),
    ],
)
def test_common_mistakes_get_a_hint(tmp_path: Path, text: str, hint: str) -> None:
    assert hint in "\n".join(_problems(tmp_path, {"compose.yml": text}))


def test_consistency_in_a_short_volume_is_accepted(tmp_path: Path) -> None:
    assert not _load(
        tmp_path, {"compose.yml": "services: {a: {image: x, volumes: ['.:/a:cached']}}"}
    ).warnings


def test_zero_values_under_user_defined_keys_are_printed(tmp_path: Path) -> None:
    text = "services: {a: {image: x, ulimits: {core: 0}, environment: {size: 0}, labels: {rate: '0'}}}"
    shown = yaml.safe_load(render(_load(tmp_path, {"compose.yml": text}).canonical(), "yaml"))["services"][
        "a"
    ]
    assert [shown.get(key) for key in ("ulimits", "environment", "labels")] == [
        {"core": 0},
        {"size": "0"},
        {"rate": "0"},
    ]


@pytest.mark.parametrize("word", ["0x_", "-0b__", "0o_"])
def test_the_prefix_of_a_number_without_digits_is_text(tmp_path: Path, word: str) -> None:
    project = _load(tmp_path, {"compose.yml": f"services: {{a: {{image: x, environment: {{A: {word}}}}}}}"})
    assert project.services["a"].environment == {"A": word}


@pytest.mark.parametrize("word", [".inf", ".nan", "1e30"])
def test_an_out_of_range_cpu_period_is_reported_at_its_line(tmp_path: Path, word: str) -> None:
    (problem,) = _problems(tmp_path, {"compose.yml": f"services:\n  a: {{image: x, cpu_period: {word}}}"})
    assert problem.startswith("compose.yml:2:29: services.a.cpu_period: ")


@pytest.mark.parametrize("key", ["build", "healthcheck"])
def test_a_value_of_the_wrong_type_in_a_later_file_is_one_mistake(tmp_path: Path, key: str) -> None:
    files = {
        "a.yml": f"services: {{a: {{image: x, {key}: {{}}}}}}",
        "b.yml": f"services: {{a: {{{key}: [x]}}}}",
    }
    (problem,) = _problems(tmp_path, files, load=["a.yml", "b.yml"])
    assert f"services.a.{key}: must be " in problem


@pytest.mark.parametrize(
    "base", ["base:", "base: {}", "base: {extends: empty}\n  empty:", "base: {}\n  other:"]
)
def test_an_extended_service_may_be_empty(tmp_path: Path, base: str) -> None:
    extends = "extends: {file: common.yml, service: base}"
    files = {
        "compose.yml": f"services:\n  app: {{image: x, {extends}}}",
        "common.yml": f"services:\n  {base}",
    }
    assert _load(tmp_path, files).services["app"].image == "x"
    files["compose.yml"] = f"services:\n  app: {{{extends}}}"
    (problem,) = _problems(tmp_path, files)
    assert "services.app" in problem
    assert "image" in problem

"""Swarm's templates in container specs and payloads."""

from typing import Any

import pytest

from pyswarm.errors import Invalid
from pyswarm.objects import Config, Node, NodeDescription, Secret, Task
from pyswarm.rules.containers.templating import expand_container, render_payload
from pyswarm.specs import (
    ConfigSpec,
    ContainerSpec,
    Driver,
    FileReference,
    Mount,
    Platform,
    SecretSpec,
    TaskSpec,
)

NODE = Node(
    id="n1",
    description=NodeDescription(hostname="host1", platform=Platform(architecture="x86_64", os="linux")),
)


def task(slot: int = 2, **container: Any) -> Task:
    return Task(
        id="t1",
        service_id="s1",
        service_name="web",
        service_labels={"tier": "front", "a.b": "dotted"},
        slot=slot,
        node_id="n1",
        spec=TaskSpec(container=ContainerSpec(**container)),
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{{.Service.Name}}-{{.Task.Slot}}", "web-2"),
        ("{{.Service.ID}} {{.Task.ID}} {{.Node.ID}}", "s1 t1 n1"),
        ("{{.Task.Name}}", "web.2.t1"),
        ("{{.Node.Hostname}}/{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "host1/linux/x86_64"),
        ('{{index .Service.Labels "a.b"}} {{.Service.Labels.tier}}', "dotted front"),
        ('{{if eq .Node.Platform.OS "linux"}}yes{{else}}no{{end}}', "yes"),
        ("plain {braces}", "plain {braces}"),
    ],
)
def test_template_fields_are_expanded(text: str, expected: str) -> None:
    assert expand_container(task(env=(f"A={text}",)), NODE).env == (f"A={expected}",)


def test_a_global_tasks_slot_is_its_node() -> None:
    assert expand_container(task(slot=0, hostname="{{.Task.Slot}}"), NODE).hostname == "n1"


def test_mounts_and_hostname() -> None:
    mount = Mount(
        source="data-{{.Task.Slot}}",
        target="/x/{{.Service.Name}}",
        volume_labels={"l": "{{.Node.ID}}"},
        volume_driver=Driver(name="local", options={"device": "/srv/{{.Task.Slot}}"}),
    )
    spec = expand_container(task(hostname="{{.Node.Hostname}}", mounts=(mount,)), NODE)
    (made,) = spec.mounts
    assert (spec.hostname, made.source, made.target) == ("host1", "data-2", "/x/web")
    assert made.volume_labels == {"l": "n1"}
    assert made.volume_driver == Driver(name="local", options={"device": "/srv/2"})


def test_a_spec_without_templates_is_returned_unchanged() -> None:
    plain = task(env=("A=1",), hostname="h")
    assert expand_container(plain, NODE) is plain.spec.container


@pytest.mark.parametrize(
    ("container", "where"),
    [
        ({"env": ("OK=1", "A={{.Nope}}")}, r"env\[1\]: .*Nope"),
        ({"hostname": "{{.Service"}, "hostname: "),
        ({"mounts": (Mount(source="{{.Node.Nope}}", target="/x"),)}, r"mounts\[0\]\.source: "),
    ],
)
def test_errors_name_the_field(container: dict[str, Any], where: str) -> None:
    with pytest.raises(Invalid, match=where):
        expand_container(task(**container), NODE)


def test_payloads() -> None:
    golang = Driver(name="golang")
    secret = Secret(id="s", spec=SecretSpec(name="pw", data=b"geheim"))
    other = Config(id="o", spec=ConfigSpec(name="other", data=b"text"))
    wanted = task(
        env=("A=1", "BARE"),
        secrets=(FileReference(source_id="s", source_name="pw", target="password"),),
        configs=(FileReference(source_id="o", source_name="other"),),
    )

    def payload(text: bytes, driver: Driver | None = golang) -> bytes:
        item = Config(id="c", spec=ConfigSpec(name="c", data=text, templating=driver))
        return render_payload(item, wanted, NODE, {"s": secret}, {"o": other})

    assert payload(b'{{env "A"}}{{env "BARE"}}{{env "NONE"}}') == b"1"
    assert payload(b'{{secret "password"}} {{config "other"}}') == b"geheim text"
    assert payload(b"\xff {{", None) == b"\xff {{", "without a driver the data is unchanged"
    with pytest.raises(Invalid, match=r"config c: .*no secret"):
        payload(b'{{secret "pw"}}')
    with pytest.raises(Invalid, match="config c: a template must be UTF-8"):
        payload(b"\xff")
    with pytest.raises(Invalid, match="unknown template driver"):
        payload(b"x", Driver(name="jinja"))


def test_a_stacks_variables_are_text_unless_they_name_the_task_or_escape_braces():
    text = ("NOTIFY={{range .}}{{.Message}}{{end}}", "SALT=a{{b")
    one = task(
        env=(*text, "SLOT={{.Task.Slot}}", 'OLD={{"{{"}}x'), labels={"com.docker.stack.namespace": "s"}
    )
    assert expand_container(one, NODE).env == (*text, "SLOT=2", "OLD={{x")


def test_variables_of_a_compose_project_may_hold_other_programs_templates():
    own = "NOTIFY={{range .}}{{.Message}}{{end}}"
    one = task(env=(own, "SLOT={{ .Task.Slot }}"), labels={"com.docker.compose.project": "p"})
    assert expand_container(one, NODE).env == (own, "SLOT=2")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{{range 3000000}}{{end}}", "after 200,000 evaluation steps"),
        ('{{$x := "x"}}{{range 25}}{{$x = print $x $x}}{{end}}', "after processing 8,000,000 characters"),
        ('{{$x := pad "x" 99999 0}}{{range 99}}{{$x}}{{end}}', "after processing 8,000,000 characters"),
        ('{{pad "x" 99999999999999 0}}', "error calling pad: .* more than 8,000,000"),
        ('{{printf "%99999999999999d" 1}}', "error calling printf: .* more than 8,000,000"),
        ('{{$x := pad "x" 9999 0}}{{join (split $x "") $x}}', "error calling join: .* more than 8,000,000"),
        ("{{" + "(" * 2000 + "1" + ")" * 2000 + "}}", "nested too deeply"),
        (
            '{{define "a"}}' + "{{if 1}}" * 20 + '{{template "a"}}' + "{{end}}" * 21 + '{{template "a"}}',
            "too deeply",
        ),
    ],
    ids=range(8),
)
def test_a_template_that_is_too_expensive_is_refused(text: str, expected: str) -> None:
    with pytest.raises(Invalid, match=rf"env\[0\]: .*{expected}"):
        expand_container(task(env=(f"A={text}",)), NODE)


def test_the_templates_of_a_task_share_their_limit() -> None:
    variable = "A={{range 150000}}{{end}}"
    assert expand_container(task(env=(variable,)), NODE).env == ("A=",)
    with pytest.raises(Invalid, match=r"env\[1\]: .*steps"):
        expand_container(task(env=(variable, variable)), NODE)

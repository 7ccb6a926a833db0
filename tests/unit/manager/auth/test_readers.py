"""How an operator of `shop` reads messages that refer to other stacks' objects."""

from dataclasses import replace

import pytest

from manager.auth.rbac import Access, operator_of
from manager.auth.readers import Reader
from manager.auth.visibility import filter_volume_error
from manager.core.state import State
from node_agent.network.attached_tasks import AttachedTask
from node_agent.network.port_claims import PortClaims
from pyswarm.api import DeployResponse, NodeCommand, NodeReply
from pyswarm.docker.labels import LENT_TO
from pyswarm.errors import Conflict, InUse
from pyswarm.identity.mentions import about, mention
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Argument, GitSource, Reason, Service, Task, TaskStatus, Volume
from pyswarm.plumbing.clock import RandomIds
from pyswarm.specs import ContainerSpec, Mount, PortConfig, ServiceSpec, TaskSpec, VolumeSpec
from pyswarm.status.codes import Code
from pyswarm.status.phrases import phrase, shorten
from pyswarm.status.reasons import quote, reason, with_error
from pyswarm.status.risks import RiskCode, new_risk
from pyswarm.status.stored_phrases import with_phrases
from pyswarm.transport.wire import from_bytes, to_bytes


def service(name, stack):
    return Service(id=f"id-of-{name}", spec=ServiceSpec(name=name, labels=stack_labels(stack)))


OWN, BACKUP, REFUSED = service("web", "shop"), service("backup", "blog"), service("refused", "blog")
LENT = Volume(id="v", spec=VolumeSpec(name="data", labels=stack_labels("blog") | {LENT_TO: "shop"}))


@pytest.fixture
def reader():
    state = State(RandomIds())
    state.load([OWN, BACKUP, REFUSED, LENT], 1)
    return Reader(state.view, Access(grants=operator_of("shop")).sees)


def stored(message):
    return from_bytes(type(message), to_bytes(message))


@pytest.mark.parametrize(
    ("holder", "shown"),
    [
        (OWN, "web"),
        (BACKUP, "(hidden)"),
        (LENT, "data"),
        (service("gone", "shop"), "gone"),
        (service("shop_gone", "blog"), "(hidden)"),
    ],
)
def test_a_reference_is_shown_to_those_who_see_its_object_or_saw_its_stack(reader, holder, shown):
    text = phrase("connection refused by {}, during the backup", mention(holder))
    error = reader.render_error(InUse(text))
    assert (type(error), str(error)) == (InUse, f"connection refused by {shown}, during the backup")
    assert reader.render(DeployResponse(warnings=(text,))).warnings == (str(error),)


def test_a_users_text_is_neither_a_reference_nor_a_template(reader):
    own = "service backup {} {0} (hidden) id-of-backup"
    assert reader.render(phrase("{} and {}", own, mention(BACKUP))) == f"{own} and (hidden)"
    status = with_error(TaskStatus(), reason(Code.UNHEALTHY, exit_code=1, output=own), 0)
    assert reader.render(status) == status


def test_a_stored_reason_is_worded_anew_with_its_causes_and_its_text_field(reader):
    cause = reason(Code.PORT_IN_USE, detail=phrase("port 80 is in use by {}", mention(BACKUP)))
    status = stored(with_error(TaskStatus(), reason(Code.PREVIOUS_TASK_FAILED, cause), 0))
    assert status.err == "the previous task failed: port 80 is in use by backup"
    shown = reader.render(status)
    assert shown.err == "the previous task failed: port 80 is in use by (hidden)"
    assert b"backup" not in to_bytes(shown)
    assert reader.render(shown) == shown


@pytest.mark.parametrize(
    "old",
    [
        reason(Code.PORT_IN_USE, detail="port 80 is in use by backup"),
        reason(Code.EXITED, exit_code=1, undeclared="backup"),
        Reason(
            code="of-a-later-release", text="backup", arguments=(Argument(name="service", value="backup"),)
        ),
        new_risk(RiskCode.GROUP_SPLIT, "backup stays behind", other="backup"),
    ],
    ids=lambda old: old.code,
)
def test_a_text_without_references_is_withheld_unless_it_is_declared_as_own(reader, old):
    assert b"backup" not in to_bytes(reader.render(old))
    assert replace(reader, sees=Access().sees).render(old) == old


def test_a_text_about_several_objects_needs_them_all(reader):
    assert reader.render(about("it failed", OWN, LENT)) == "it failed"
    assert reader.render(about("it failed", OWN, BACKUP)) == "(hidden)"


def test_quoting_and_shortening_keep_the_references(reader):
    blocked = reason(Code.FAILOVER_BLOCKED, detail=phrase("{} has no copies", mention(BACKUP)))
    assert reader.render(quote(blocked)) == "failover cannot take effect: (hidden) has no copies"
    assert shorten(quote(blocked), 32) == "failover cannot take effect: bac"
    assert reader.render(shorten(quote(blocked), 32)) == "failover cannot take effect: (hidden)"


def test_an_f_string_does_not_get_a_name_that_it_would_leave_unprotected():
    error = InUse(phrase("in use by {}", mention(BACKUP)))
    assert f"failed: {error}" == "failed: in use by (hidden)"


def test_a_record_keeps_the_references_of_only_the_messages_that_it_has(reader):
    warning, trouble = phrase("{} has the port", mention(BACKUP)), "connection refused"
    source = with_phrases(GitSource(id="shop", warnings=(warning,)), warning)
    source = stored(with_phrases(replace(source, trouble=trouble), trouble))
    shown = reader.render(source)
    assert (shown.warnings, shown.trouble) == (("(hidden) has the port",), trouble)
    assert b"backup" not in to_bytes(shown)
    assert reader.render(replace(source, trouble="0.9.0 names backup")).trouble == "(hidden)"
    assert len(with_phrases(replace(source, warnings=())).phrases) == 1


def task_of(owner, **fields):
    spec = owner.spec
    return Task(id="t", service_id=owner.id, service_name=spec.name, service_labels=spec.labels, **fields)


@pytest.mark.parametrize(("owner", "shown"), [(OWN, "t of service web"), (BACKUP, "(hidden)")])
def test_an_agent_refers_to_the_task_that_holds_a_port(reader, owner, shown):
    ports = (PortConfig(target_port=80, published_port=80),)
    with pytest.raises(Conflict) as refusal:
        PortClaims().reserve(
            "new", ports, {"t": AttachedTask(ports=ports)}, (), {"t": task_of(owner, spec=TaskSpec())}
        )
    sent = stored(reason(Code.PORT_IN_USE, detail=refusal.value))
    assert f"is in use by task {shown}; choose another port" in reader.render(sent).text


@pytest.mark.parametrize(("owner", "shown"), [(OWN, "t"), (BACKUP, "(hidden)")])
def test_a_nodes_refusal_names_a_volumes_users_only_if_she_sees_them(owner, shown):
    spec = TaskSpec(container=ContainerSpec(mounts=(Mount(type="volume", source="data", target="/d"),)))
    state = State(RandomIds())
    state.load([task_of(owner, node_id="n", spec=spec)], 1)
    command = NodeCommand(node="n", verb="volume.rm", args='{"name": "data"}')
    reply = NodeReply.of_error(Conflict("volume data is in use by t"))
    filtered = filter_volume_error(Access(grants=operator_of("shop")), state.view, command, reply)
    assert filtered.text == f"volume data is in use by {shown}"

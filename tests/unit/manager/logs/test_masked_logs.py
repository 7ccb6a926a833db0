"""What a viewer, and output that pyswarm forwards, get of the values that a container prints."""

import json
from contextlib import aclosing
from dataclasses import replace
from unittest.mock import Mock

import pytest

from manager.core.sealed import pack
from manager.logs.masked_lines import MAX_LINE
from manager.secrets import known_values
from pyswarm.api import (
    AnswerMessage,
    ChangeVariablesRequest,
    LogSearch,
    LogsRequest,
    NodeCommand,
    NodeReply,
    RevisionContent,
    SaveUserRequest,
    SourceFile,
    StackSources,
)
from pyswarm.api.node_commands import Health
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Grant, Secret, StackRevision, StackVariables
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.specs import FileReference, Mount, SecretSpec, with_container
from pyswarm.transport.rpc import Peer
from tests.unit.leader import SEAL
from tests.unit.manager.logs.log_cluster import SECOND, START, log_cluster, service

WEB, BLOG = service("shop_web"), service("blog_web")
KEY = "key-of-the-shop"


def secret(name, value, labels):
    return Secret(id=name, spec=SecretSpec(name=name, labels=labels, data=SEAL + value.encode()))


async def stream(*messages):
    for message in messages:
        yield message


async def user(cluster, name, **roles):
    grants = tuple(Grant(role=role, stack=stack) for stack, role in roles.items())
    request = SaveUserRequest(name=name, create=True, grants=grants)
    return Peer("user", (await cluster.leader.control.save_user(request, Peer("admin"))).id)


@pytest.fixture
async def shop(tmp_path):
    """A cluster whose task `t1` runs in a stack with a secret."""
    async with log_cluster(
        tmp_path, WEB, BLOG, secret("shop_key", f"{KEY}\n", stack_labels("shop"))
    ) as cluster:
        await cluster.start("t1", WEB, "n1")
        cluster.viewer = await user(cluster, "ann", shop="viewer", blog="operator")
        yield cluster


async def test_the_role_for_each_stack_decides_unless_masking_is_requested(shop):
    await shop.leader.put(secret("blog_key", "key-of-the-blog", stack_labels("blog")))
    await shop.ran("t2", WEB, "n2", {0: f"shop {KEY} key-of-the-blog"})
    await shop.ran("t3", BLOG, "n2", {1: "blog key-of-the-blog"})
    assert await shop.texts() == ([f"shop {KEY} key-of-the-blog", "blog key-of-the-blog"], [])
    assert await shop.texts(peer=shop.viewer) == (["shop *** key-of-the-blog", "blog key-of-the-blog"], [])
    assert await shop.texts(masked=True) == (["shop *** key-of-the-blog", "blog ***"], [])


async def test_a_viewers_search_sees_only_the_masked_text(shop):
    shop.write("t1", START, f"shop {KEY}")
    assert await shop.texts(search=LogSearch(pattern="shop key-o")) == ([f"shop {KEY}"], [])
    assert await shop.texts(search=LogSearch(pattern="shop key-o"), peer=shop.viewer) == ([], [])
    assert await shop.texts(search=LogSearch(pattern="shop key-o"), masked=True) == ([], [])
    assert await shop.texts(search=LogSearch(pattern=r"\*$"), peer=shop.viewer) == (["shop ***"], [])


async def test_a_search_stops_matching_values_when_its_reader_becomes_a_viewer(shop):
    bob = await user(shop, "bob", shop="operator")
    shop.write("t1", START, KEY)
    async with aclosing(shop.stream(bob, follow=True, search=LogSearch(pattern="key-o|last"))) as log:
        assert [(await anext(log)).data for _ in range(2)] == [f"{KEY}\n".encode(), b""]
        lowered = SaveUserRequest(name="bob", grants=(Grant(role="viewer", stack="shop"),))
        await shop.leader.control.save_user(lowered, Peer("admin"))
        shop.write("t1", START + 1, KEY)
        shop.write("t1", START + 2, "last")
        assert (await anext(log)).data == b"last\n"


async def test_stored_lent_and_earlier_values_are_masked_but_not_what_the_file_spells_out(shop):
    env = ("HOST=spelled-out", "TOKEN=from-dotenv", "URL=db://app:url-password@db")
    compose_file = SourceFile(name="compose.yml", data=b"spelled-out ${TOKEN} db://app:url-password@db")
    earlier = RevisionContent(
        services=(with_container(WEB.spec, env=env),),
        sources=StackSources(files=(compose_file,), variables={"STORED": "earlier-value"}),
    )
    await shop.leader.put(
        StackRevision(id="r1", stack="shop", number=1, content=pack(shop.leader.parts.factory, earlier)),
        secret("lent", "lent-secret", {"pyswarm.lent-to": "shop"}),
        secret("other", "other-secret", {}),
    )
    change = ChangeVariablesRequest(stack="shop", values={"STORED": "current-value", "MODE": "production"})
    await shop.leader.control.change_variables(change, Peer("admin"))
    shop.write("t1", START, "current-value earlier-value lent-secret from-dotenv url-password")
    shop.write("t1", START + 1, shown := "spelled-out production other-secret")
    assert await shop.texts(peer=shop.viewer) == (["*** *** *** *** ***", shown], [])


async def test_names_and_addresses_that_viewers_read_anyway_stay_in_logs(shop):
    mount = Mount(type="tmpfs", target="/var/lib/uploads")
    await shop.leader.put(replace(WEB, spec=with_container(WEB.spec, mounts=(mount,))))
    shown = {"HOST": "shop_web", "URL": "http://shop_web:8000/", "DIRECTORY": "/var/lib/uploads"}
    values = shown | {"HOOK": "http://shop_web/a-token", "LOGIN": "admin:12345"}
    await shop.leader.control.change_variables(
        ChangeVariablesRequest(stack="shop", values=values), Peer("admin")
    )
    shop.write("t1", START, " ".join(values.values()))
    assert await shop.texts(masked=True) == ([" ".join((*shown.values(), "***", "***"))], [])


async def test_revisions_are_decoded_again_only_when_values_change(shop, monkeypatch):
    unpack = Mock(wraps=known_values.unpack)
    monkeypatch.setattr(known_values, "unpack", unpack)
    content = pack(shop.leader.parts.factory, RevisionContent())
    revision = StackRevision(id="r1", stack="shop", number=1, state="failed", content=content)
    await shop.leader.put(revision)
    shop.write("t1", START, "lent-secret")
    assert await shop.texts(peer=shop.viewer) == (["lent-secret"], [])
    await shop.leader.put(replace(revision, message="reworded"))
    await shop.texts(peer=shop.viewer)
    assert unpack.call_count == 1
    await shop.leader.put(secret("lent", "lent-secret", {"pyswarm.lent-to": "shop"}))
    assert await shop.texts(peer=shop.viewer) == (["***"], [])


async def test_damaged_variables_hide_neither_logs_nor_services(shop):
    await shop.leader.put(StackVariables(id="shop", values=b"damaged"))
    shop.write("t1", START, KEY)
    assert await shop.texts(peer=shop.viewer) == (["***"], [])


@pytest.mark.parametrize("batches", [True, False])
@pytest.mark.parametrize("padding", [0, MAX_LINE - 5])
async def test_a_value_is_masked_across_the_pieces_of_a_line(shop, batches, padding):
    shop.write("t1", START, "." * padding + KEY[:7], tag="P")
    shop.write("t1", START + 1, "between", "stderr")
    shop.write("t1", START + 2, KEY[7:])
    shop.write("t1", START + 3, f"unfinished {KEY}", tag="P")
    messages = [each async for each in shop.stream(shop.viewer, batches=batches, kept=False)]
    stdout = b"".join(each.data for each in messages if each.stream == "stdout")
    assert stdout == b"." * padding + b"***\nunfinished ***"


async def test_a_time_range_does_not_uncover_the_pieces_of_a_value(shop):
    for second, (text, tag) in enumerate(((f"is {KEY[:5]}", "P"), (KEY[5:8], "P"), (f"{KEY[8:]}!", "F"))):
        shop.write("t1", START + second * SECOND, text, tag=tag)
    first, second = START / SECOND + 0.5, START / SECOND + 1.5
    assert await shop.texts(peer=shop.viewer, until=first) == (["is ***"], [])
    assert await shop.texts(peer=shop.viewer, since=first, until=second) == (["***"], [])
    assert await shop.texts(peer=shop.viewer, since=second) == (["***!"], [])


async def test_a_value_that_looks_like_a_part_of_the_format_leaves_the_lines_whole(shop):
    await shop.leader.put(secret("shop_pin", "000000", stack_labels("shop")))
    shop.write("t1", START, "pin 000000")
    [line], _ = await shop.query(peer=shop.viewer)
    assert (line.nanos, line.text) == (START, "pin ***")


async def test_a_follower_learns_new_values_and_forgets_none(shop):
    shop.write("t1", START, "first")
    request = LogsRequest(services=(WEB.id,), follow=True)
    async with aclosing(shop.leader.control.logs(request, shop.viewer)) as log:
        assert (await anext(log)).data == b"first\n"
        await shop.leader.controller.submit(lambda tx: tx.delete(tx.view.get(Secret, "shop_key")))
        mounting = replace(WEB, spec=with_container(WEB.spec, secrets=(FileReference(source_id="new"),)))
        await shop.leader.put(secret("new", "rotated-key", {}), mounting)
        shop.write("t1", START + 1, f"{KEY} rotated-key")
        assert (await anext(log)).data == b"*** ***\n"


async def test_a_viewer_gets_the_output_of_health_checks_masked_also_where_the_node_has_cut_it(shop):
    broker, printed = shop.leader.broker, f"{KEY} {KEY[:9]}"

    async def agent():
        async for demand in broker.listen("n1"):
            reply = NodeReply(kind="result", text=json.dumps({"Log": [{"Output": printed}]}))
            async for _ in broker.answer(
                "n1", stream(AnswerMessage(demand_id=demand.id), AnswerMessage(reply=reply))
            ):
                pass

    async def output_for(peer):
        command = NodeCommand(node="n1", verb=Health.verb, args=Health(task="t1").arguments())
        [reply] = [reply async for reply in shop.leader.control.command(stream(command), peer)]
        return json.loads(reply.text)["Log"][0]["Output"]

    await shop.nodes["n1"].disconnect()
    async with run_concurrently(agent()):
        await broker.wait_connected("n1")
        assert await output_for(Peer("admin")) == printed
        assert await output_for(shop.viewer) == "*** ***"


async def test_a_variable_that_was_set_outside_the_files_is_masked(shop):
    deployed = with_container(WEB.spec, env=("HOST=spelled-out",))
    sources = StackSources(files=(SourceFile(name="compose.yml", data=b"spelled-out"),))
    earlier, edited = (
        with_container(deployed, env=("HOST=spelled-out", f"KEY={key}")) for key in ("old-value", "new-value")
    )
    contents = (RevisionContent(services=(deployed,), sources=sources), RevisionContent(services=(earlier,)))
    for number, content in enumerate(contents, 1):
        sealed = pack(shop.leader.parts.factory, content)
        await shop.leader.put(StackRevision(id=f"r{number}", stack="shop", number=number, content=sealed))
    await shop.leader.put(replace(WEB, spec=edited))
    shop.write("t1", START, "spelled-out old-value new-value")
    assert await shop.texts(peer=shop.viewer) == (["spelled-out *** ***"], [])

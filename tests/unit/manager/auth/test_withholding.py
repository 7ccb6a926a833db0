"""The leader withholds values from users who are not operators of an object's stack."""

import json
from contextlib import aclosing
from dataclasses import replace

import pytest

from pyswarm import api, specs
from pyswarm.errors import Invalid, PermissionDenied
from pyswarm.objects import Grant, TaskStatus
from pyswarm.rules.secrets.values import HIDDEN
from tests.unit.leader import node, task
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster, of, service

MARK = "marked-value"
VIEWER = Grant(role="viewer")
BLOG = Grant(role="operator", stack="blog")
READERS = {
    "viewer": ((VIEWER,), False),
    "viewer of the stack": ((Grant(role="viewer", stack="shop"),), False),
    "operator of another stack": ((VIEWER, BLOG), False),
    "operator of the stack": ((VIEWER, SHOP), True),
    "operator": ((Grant(role="operator"),), True),
}
each_reader = pytest.mark.parametrize(("grants", "reads"), READERS.values(), ids=READERS)


def marked(value=MARK):
    check = specs.Healthcheck(test=("CMD", "check", value))
    return service(env=(f"COLOUR={value}", "SAME=same"), args=("redis-server", value), healthcheck=check)


def labelled(spec, **labels):
    return replace(spec, labels={**spec.labels, **labels})


async def snapshot(c, user, **options):
    events = []
    async with aclosing(c.api.events(api.EventsRequest(snapshot=True, **options), user)) as stream:
        while (event := await anext(stream)).action != "synced":
            events.append(event)
    return events


async def add_task(c, stack="shop", **changes):
    found = await c.leader.controller.read(lambda view: view.service_named(f"{stack}_web"))
    own = {"spec": found.spec.task, "spec_version": found.spec_version, "service_labels": found.spec.labels}
    await c.leader.put(replace(task("t1", "n1", service_id=found.id), **own, **changes))


async def generate(c):
    recipe = api.VariableRecipe(name="KEY", length=32, alphabet="hex")
    await c.api.generate_variables(api.GenerateVariablesRequest(stack="shop", recipes=(recipe,)), ROOT)
    return (await c.api.variables(api.VariablesRequest(stack="shop", reveal=True), ROOT)).values["KEY"]


@each_reader
async def test_only_operators_of_the_stack_read_its_values(grants, reads):
    async with cluster(node("n1")) as c:
        config = of("shop", "site", specs.ConfigSpec, data=MARK.encode())
        driver = specs.Driver(name="local", options={"o": f"password={MARK}"})
        volume = of("shop", "data", specs.VolumeSpec, driver=driver)
        await c.deploy(ROOT, "shop", marked(), configs=(config,), volumes=(volume,))
        await add_task(c)
        await c.deploy(ROOT, "shop", service())  # the values are now in its previous spec
        user = await c.user("ann", *grants)
        replies = [
            *[
                await c.api.list(api.ListRequest(kind=k), user)
                for k in ("service", "task", "config", "volume")
            ],
            await c.api.get(api.GetRequest(kind="service", ref="shop_web"), user),
            await c.api.get_revision(api.GetRevisionRequest(stack="shop", number=1), user),
            await snapshot(c, user),
            await snapshot(c, user, brief=True),
        ]
        assert [MARK in repr(reply) for reply in replies] == [reads] * len(replies)
        assert "COLOUR=" in repr(replies[0]) and "redis-server" in repr(replies[0])


async def test_known_secrets_are_masked_in_labels_and_statuses_but_settings_stay():
    async with cluster(node("n1")) as c:
        user = await c.user("ann", VIEWER)
        await c.deploy(ROOT, "shop", service())
        await c.api.list(api.ListRequest(kind="service"), user)  # before the variables exist
        key, stored = await generate(c), {"TOKEN": MARK, "DOMAIN": "shop.example.com"}
        await c.api.change_variables(api.ChangeVariablesRequest(stack="shop", values=stored), ROOT)
        routes = tuple(specs.Route(host=host, port=80) for host in ("shop.example.com", f"{key}.example.com"))
        await c.deploy(ROOT, "shop", replace(labelled(service(), key=key, token=MARK), domains=routes))
        await add_task(c, status=TaskStatus(err=f"wrong password {MARK}"))
        (shown,) = (await c.api.list(api.ListRequest(kind="service"), user)).services
        assert (shown.spec.labels["key"], shown.spec.labels["token"]) == ("***", "***")
        assert [route.host for route in shown.spec.domains] == ["shop.example.com", "***.example.com"]
        for brief in (False, True):
            text = repr(await snapshot(c, user, brief=brief))
            assert "wrong password ***" in text and MARK not in text and key not in text


@each_reader
async def test_a_filter_confirms_no_guess(grants, reads):
    async with cluster() as c:
        key = await generate(c)
        await c.deploy(ROOT, "shop", labelled(service(), key=key, team="a", **{"pyswarm.config-hash": "12"}))
        user = await c.user("ann", *grants)
        for label, matches in ((f"key={key}", reads), ("pyswarm.config-hash=12", reads), ("team=a", True)):
            filters = (api.Filter(key="label", value=label),)
            listed = await c.api.list(api.ListRequest(kind="service", filters=filters, by_stack=True), user)
            events = await snapshot(c, user, filters=(*filters, api.Filter(key="type", value="service")))
            assert (bool(listed.stacks), bool(events)) == (matches, matches)


async def test_a_viewer_sees_which_values_changed_but_no_digest_that_she_could_compute():
    async with cluster() as c:
        for value in ("red", "blue", "red"):
            await c.deploy(ROOT, "shop", marked(value))
        user = await c.user("ann", VIEWER)
        requests = (api.GetRevisionRequest(stack="shop", number=number) for number in (1, 2, 3))
        first, second, third = [await c.api.get_revision(request, user) for request in requests]
        old, new = (found.content.services[0].task.container for found in (first, second))
        assert old.env[0] != new.env[0] and old.env[1] == new.env[1] and old.args != new.args
        assert first.revision.digest == third.revision.digest != second.revision.digest
        stored = await c.api.get_revision(api.GetRevisionRequest(stack="shop", number=1), ROOT)
        assert stored.revision.digest not in repr(first)


async def test_a_placeholder_is_not_accepted_as_a_value():
    async with cluster() as c:
        await c.deploy(ROOT, "shop", marked())
        user = await c.user("ann", VIEWER, BLOG)
        running = (await c.api.get(api.GetRequest(kind="service", ref="shop_web"), user)).service.spec
        (recorded,) = (await c.api.get_revision(api.GetRevisionRequest(stack="shop"), user)).content.services
        for spec in (running, recorded):
            with pytest.raises(Invalid, match="placeholder"):
                await c.create(user, service=replace(service("blog"), task=spec.task))
        with pytest.raises(Invalid, match="placeholder"):
            await c.create(user, config=of("blog", "site", specs.ConfigSpec, data=HIDDEN.encode()))
        await c.create(user, service=service("blog", env=("TITLE=Menu (hidden)",)))


async def test_a_dry_run_confirms_no_guess_of_another_stacks_config():
    async with cluster() as c:
        await c.deploy(ROOT, "blog_test", configs=(of("blog_test", "site", specs.ConfigSpec, data=b"right"),))
        user = await c.user("ann", VIEWER, BLOG)
        for guess in (b"right", b"wrong"):
            config = of("blog", "test_site", specs.ConfigSpec, data=guess)
            with pytest.raises(PermissionDenied):
                await c.deploy(user, "blog", configs=(config,), dry_run=True)


IMAGE = {
    "Id": "a",
    "Config": {"Env": [f"A={MARK}"], "Cmd": ["app", MARK], "Labels": {"pyswarm.visible-to": "shop"}},
}
RESULTS = {
    "task.top": [["root", "1", f"redis-server --requirepass {MARK}"]],
    "image.inspect": IMAGE,
    "image.history": [{"CreatedBy": f"RUN |1 TOKEN={MARK} make", "Tags": ["web:latest"]}],
    "volume.ls": [{"Name": "a", "Labels": {specs.STACK_LABEL: "shop"}, "Options": {"o": f"password={MARK}"}}],
}


async def ask_node(c, grants, verb, result):
    arguments = {"task": "t1"} if verb.startswith("task.") else {"name": "web"}
    command = api.NodeCommand(verb=verb, args=json.dumps(arguments))
    user, parts = await c.user(verb.replace(".", "-"), *grants), c.leader.parts
    reply = api.NodeReply(kind="result", text=json.dumps(result))
    return await c.leader.controller.read(
        lambda view: parts.withholding.reply(parts.permissions.access(view, user), view, [command], reply)
    )


@each_reader
async def test_only_operators_read_values_in_the_results_of_nodes(grants, reads):
    async with cluster(node("n1")) as c:
        await c.deploy(ROOT, "shop", service())
        await add_task(c)
        shown = {
            verb: MARK in (await ask_node(c, grants, verb, result)).text for verb, result in RESULTS.items()
        }
        assert shown == dict.fromkeys(RESULTS, reads)


@pytest.mark.parametrize("verb", ["task.new", "node.new"])
async def test_a_viewer_gets_no_result_of_a_command_that_is_not_listed(verb):
    async with cluster(node("n1")) as c:
        await c.deploy(ROOT, "shop", service())
        await add_task(c)
        with pytest.raises(PermissionDenied):
            await ask_node(c, (VIEWER,), verb, MARK)

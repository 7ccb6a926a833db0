"""The access test's cluster with a second stack, whose every name and value contains `MARKER`."""

import base64
import json
import time
from dataclasses import replace

from pyswarm import api, objects, specs
from pyswarm.api import methods
from pyswarm.docker.labels import LENT_TO
from pyswarm.errors import Conflict
from pyswarm.identity.mentions import mention
from pyswarm.objects import Grant, Task, TaskState
from pyswarm.rules.nodes import disks
from pyswarm.status.phrases import phrase
from pyswarm.status.stored_phrases import with_phrases
from pyswarm.transport.rpc import Peer
from tests.unit.access.cluster import IMAGE, NODE, SHOP, USERS, Cluster, finish_revisions, run_tasks, until

MARKER = "zebra"
LABELS = {specs.STACK_LABEL: MARKER, "note": "zebra-label"}
ENDPOINT = specs.EndpointSpec(ports=(specs.PortConfig(target_port=80, published_port=8080),))
POOLS = (specs.IpamPool(subnet="10.177.0.0/24"),)
ROUTES = (specs.Route(host="zebra.test", port=80),)
SHARED_HOST = (specs.Route(host="shop.test", path="/zebra-route", port=80),)
OUTSIDERS_PORT = specs.EndpointSpec(ports=(specs.PortConfig(target_port=80, published_port=8081),))
CONSTRAINT = "rack!=far"
"""Keeps the sharing stack's service off `FAR_NODE`."""
FAR_NODE, NEAR_NODE, DRAINED_NODE = "f" * 25, "n" * 25, "d" * 25
UNPROVEN = specs.UpdateConfig(monitor=3600.0)
"""Keeps the marked service's replica in the record of the drain of `DRAINED_NODE`."""
STORED = "service zebrafoal_db and zebraspy keep zebra_removed at /zebra-mount/1"
"""A stored message of `shop` without references, as an earlier release has written it."""
PLAIN_NAMES = {"refused": 8082, "backup": 8083, "port": 8084}
"""Services outside stacks whose names are ordinary words, with their ports."""
GIT_WARNING = "connection refused during the backup, and port 80 is in use by {}"
VOLUMES = ("shop_spare", "shop_lent", "zebra_data", "zebra_unrecorded")
"""The volumes on the node's disk."""
PRIVATE = "only-for-administrators"
"""The content of the second stack's secret, and of the cluster's credentials."""
LOGIN = base64.b64encode(json.dumps({"username": "a", "password": PRIVATE}).encode()).decode()


def _marked_stack():
    container = specs.ContainerSpec(
        image=IMAGE.replace("web", "zebra-image"),
        env=("KEY=zebra-environment",),
        mounts=tuple(
            specs.Mount(type="volume", source=name, target=f"/zebra-path/{index}")
            for index, name in enumerate(("zebra_data", "shop_lent"))
        ),
    )
    task = specs.TaskSpec(container=container, registry_auth=LOGIN)
    return api.DeployRequest(
        stack=MARKER,
        services=(
            specs.ServiceSpec(
                name="zebra_web", labels=LABELS, task=task, domains=ROUTES, endpoint=ENDPOINT, update=UNPROVEN
            ),
        ),
        networks=(specs.NetworkSpec(name="zebra_net", labels=LABELS, ipam=POOLS),),
        volumes=(specs.VolumeSpec(name="zebra_data", labels=LABELS),),
        secrets=(specs.SecretSpec(name="zebra_secret", labels=LABELS, data=PRIVATE.encode()),),
        configs=(specs.ConfigSpec(name="zebra_config", labels=LABELS, data=b"zebra-content"),),
        resolve_image="never",
    )


def _sharing_stack():
    """Return a stack that an administrator has let share the volume, network and host of `shop`. No user has it."""
    labels = {specs.STACK_LABEL: "zebrafoal"}
    mounts = tuple(
        specs.Mount(type="volume", source=name, target=f"/zebra-mount/{index}")
        for index, name in enumerate(("shop_spare", "zebrafoal_data"))
    )
    task = specs.TaskSpec(
        container=specs.ContainerSpec(image=IMAGE, mounts=mounts),
        networks=(specs.NetworkAttachmentSpec(target="shop_net"),),
        placement=specs.Placement(constraints=("node.labels.rack != far",)),
    )
    return api.DeployRequest(
        stack="zebrafoal",
        services=(specs.ServiceSpec(name="zebrafoal_db", labels=labels, task=task, domains=SHARED_HOST),),
        volumes=(specs.VolumeSpec(name="zebrafoal_data", labels=labels),),
        resolve_image="never",
    )


def publishing(port):
    return specs.EndpointSpec(ports=(specs.PortConfig(target_port=80, published_port=port),))


def _outsider(name="zebraspy", endpoint=OUTSIDERS_PORT):
    """Return a service outside stacks, whose name does not show that it is one."""
    task = specs.TaskSpec(container=specs.ContainerSpec(image=IMAGE))
    return specs.ServiceSpec(name=name, task=task, endpoint=endpoint, mode=specs.ServiceMode(replicas=0))


class MarkedCluster(Cluster):
    users = USERS | {
        "reader": Grant(role="viewer", stack="shop"),
        "neighbour": Grant(role="operator", stack=MARKER),
        "neighbours-reader": Grant(role="viewer", stack=MARKER),
    }

    async def __aenter__(self):
        await super().__aenter__()
        (task,) = (task for task in self._tasks() if task.service_name == "zebra_web")
        self._report_usage(task.id)
        failed = replace(
            task, id="zebra0failed", status=objects.TaskStatus(state=TaskState.FAILED, err="zebra-error")
        )
        await self._parts.history._failures._store(failed)
        build = api.NodeCommand(
            verb="image.build", args=json.dumps({"tags": ["zebra-build"], "stack": MARKER})
        )
        self._stack.enter_context(self._parts.builds.tracking(build, Peer("user", "neighbour-id", "")))
        return self

    def _tasks(self):
        return list(self._controller.state.view.tasks())

    async def _create_objects(self):
        await super()._create_objects()
        admin = self.callers["admin"].api
        lent = specs.VolumeSpec(name="shop_lent", labels=SHOP | {LENT_TO: "*"})
        await admin.unary(methods.CREATE, api.CreateRequest(spec=api.SpecBox(volume=lent)))
        for stack in _marked_stack(), _sharing_stack():
            await admin.unary(methods.DEPLOY, replace(stack, accepted_risks=("foreign-volume-written",)))
        for spec in _outsider(), *(_outsider(name, publishing(port)) for name, port in PLAIN_NAMES.items()):
            await admin.unary(
                methods.CREATE, api.CreateRequest(spec=api.SpecBox(service=spec), resolve_image="never")
            )
        variables = api.ChangeVariablesRequest(stack=MARKER, values={"zebra_key": "zebra-value"})
        await admin.unary(methods.CHANGE_VARIABLES, variables)
        await admin.unary(methods.STACK_KEY, api.StackKeyRequest(stack=MARKER, create=True))
        await self._create_preview(MARKER, "zebra-preview", {"zebra_preview_key": "zebra-value"})
        allowed = api.AllowInPreviewsRequest(stack=MARKER, kind="network", name="zebra_net")
        await admin.unary(methods.ALLOW_IN_PREVIEWS, allowed)
        marked = {"zebra_web", "zebrafoal_db"}
        await until(lambda: marked <= {task.service_name for task in self._tasks() if task.node_id})
        await self._controller.submit(run_tasks)
        await self._controller.submit(finish_revisions)

    def _add_records(self, tx):
        super()._add_records(tx)
        view, private = tx.view, self._sealer.seal(PRIVATE.encode())
        settings = objects.GitSettings(url=f"http://{self.values['outside']}/zebra-repository")
        tx.put(
            objects.GitSource(
                id=MARKER, settings=settings, inputs=self._sealer.seal(b""), webhook_key=private
            )
        )
        branches = (objects.IdleBranch(name="zebra-branch", waiting=True),)
        tx.put(replace(view.get(objects.StackPreviews, MARKER), branches=branches, obstacle="zebra-obstacle"))
        tx.put(objects.Certificate(id="zebra.test", key=private))
        tx.put(objects.DnsName(id="zebra-dns.test", zone="test", stack=MARKER))
        backups = objects.VolumeBackups(at=time.time(), snapshot="zebra-snapshot")
        tx.put(replace(view.by_name(objects.Volume, "zebra_data"), node_id=NODE, backups=backups))
        use = objects.VolumeUse(
            stack=MARKER, service="zebra_web", slot=1, path="/zebra-path/1", subpath="", since=1
        )
        tx.put(replace(view.by_name(objects.Volume, "shop_lent"), node_id=NODE, uses=(use,)))
        cluster = replace(
            view.cluster,
            spec=replace(
                view.settings, ui_key=PRIVATE.encode(), sso=specs.SsoSettings(groups={PRIVATE: "admin"})
            ),
            image_backups=(objects.ImageBackup(reference="zebra-old-image"),),
            unrestored_services=(view.service_named("zebra_web").id,),
        )
        tx.put(cluster)
        shortages = (
            objects.DiskShortage(mount_point="/zebra-disk", services=("zebra_web",)),
            objects.DiskShortage(mount_point="/shared", services=("shop_web", "zebra_web")),
        )
        description = replace(
            view.node(NODE).description,
            volumes=VOLUMES,
            inherited_volumes={"zebra_inherited": "an earlier node"},
            findings=(
                objects.Finding(check="records", text="damaged records: zebra-record"),
                *map(disks.finding_of, shortages),
            ),
        )
        tx.put(replace(view.node(NODE), description=description))
        for id, rack in (FAR_NODE, "far"), (NEAR_NODE, "near"):
            other = replace(view.node(NODE), id=id, role="worker", manager_status=None, meta=objects.Meta())
            spec, bare = specs.NodeSpec(labels={"rack": rack}), replace(description, volumes=(), findings=())
            tx.put(replace(other, spec=spec, description=replace(bare, hostname=rack)))
        replica = objects.DrainedReplica(
            service_id=view.service_named("zebra_web").id, service_name="zebra_web", slot=1, worked=True
        )
        drained = replace(view.node(FAR_NODE), id=DRAINED_NODE, spec=specs.NodeSpec(availability="drain"))
        description = replace(drained.description, hostname="drained")
        tx.put(replace(drained, description=description, drain=objects.NodeDrain(replicas=(replica,))))
        self._store_messages(tx)

    def _store_messages(self, tx):
        view = tx.view
        reason = objects.Reason(
            code="of-a-later-release",
            text=STORED,
            arguments=(objects.Argument(name="other", value="zebraspy"),),
        )
        (task,) = (task for task in view.tasks() if task.service_name == "shop_web")
        tx.put(replace(task, waiting_for=STORED, status=replace(task.status, err=STORED, reason=reason)))
        warning = phrase(GIT_WARNING, mention(view.service_named("backup")))
        source = replace(
            view.stack("shop").repository, failure=STORED, trouble=STORED, warnings=(STORED, warning)
        )
        tx.put(with_phrases(source, warning))
        tx.put(replace(view.revisions("shop")[-1], new_warnings=(STORED,)))
        tx.put(replace(view.get(objects.StackPreviews, "shop"), obstacle=STORED))
        tx.put(replace(view.by_name(objects.Volume, "shop_spare"), copy_trouble=STORED))

    def _answers(self, demand):
        """Answer as a node does, which knows no roles. A command that names no object and is not about images gets the
        marker even without a script, so a new one fails the test until it has a script and a filter."""
        command, results = demand.command, self._results()
        if demand.logs:
            for id in demand.logs.tasks:
                task = self._controller.state.view.get(Task, id)
                line = f"{task.service_name if task else MARKER}-log\n".encode()
                yield api.AnswerMessage(log=api.LogMessage(task_id=id, nanos=1, data=line))
        elif command and command.verb in results:
            result = results[command.verb]
            if names := json.loads(command.args or "{}").get("names"):
                result = [row for row in result if row["Name"] in names]
            yield api.AnswerMessage(reply=api.NodeReply(kind="result", text=json.dumps(result)))
        elif command and command.args == "{}" and not command.verb.startswith("image."):
            yield api.AnswerMessage(reply=api.NodeReply.of_error(Conflict("zebra-unscripted")))
        else:
            yield from super()._answers(demand)

    def _results(self):
        users = [task.id for task in self._tasks() if task.service_name == "zebra_web"]
        totals = {"total": 1, "active": 1, "size": 1, "reclaimable": 0}
        written = {
            "Size": 1,
            "Writer": "zebra_web.1",
            "WriterId": "".join(users),
            "WrittenAt": "",
            "CopiedAt": "",
        }
        listed = {"Driver": "local", "Mountpoint": "", "Labels": {}}
        return {
            "system.df": {"images": totals, "volumes": totals | {"sizes": dict.fromkeys(VOLUMES, 1)}},
            "task.sizes": {task.id: 1 for task in self._tasks()},
            "task.stats-of": {task.id: {"task_id": task.id} for task in self._tasks()},
            "volume.ls": [
                {"Name": name, "Tasks": users * (name != "shop_spare"), **listed} for name in VOLUMES
            ],
            "volume.copies": [{"Name": name, "Open": True, **written} for name in VOLUMES],
        }

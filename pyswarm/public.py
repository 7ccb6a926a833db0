"""Declares the public Python API. docs/reference/python-api.md is generated from these tables.

Any other name is internal, and may change in any release."""

from collections.abc import Mapping

DATA_MODULES: Mapping[str, str] = {
    "pyswarm.specs": "Specs: the desired state that you send, such as `ServiceSpec`",
    "pyswarm.objects": "Objects: a spec with its id, version and status, such as `Service` and `Task`",
    "pyswarm.api": "Requests and responses, such as `LogsRequest` and `DeployResponse`",
    "deployer.events": "The progress of a deploy, such as `BuildOutput` and `Converging`",
    "pyswarm.operations.backups.events": "The progress of a backup or restore, such as `Transferring`",
    "pyswarm.operations.events": "The progress of an upgrade, drain or restart, such as `NodeUpgraded`",
    "pyswarm.errors": "Exceptions",
}
"""Modules whose classes are all public."""

NAMES: Mapping[str, str] = {
    "pyswarm.contexts.connecting.connect": "Connect through a context, with `async with`",
    "deployer.loading.load": "Load Compose files or a project's directory as a stack",
    "deployer.deployment.deploy": "Build and deploy that stack, and wait until it runs",
    "deployer.deployment.Options": "The options of a deploy",
    "deployer.deployment.Deployment.prepare": "Begin a deploy whose steps you call yourself",
    "pyswarm.remote.wait.NotConverged": "Raised when a rollout fails",
    "pyswarm.operations.backups.setup.set_up_backups": "Check a destination, and back everything up to it from now on",
    "pyswarm.operations.backups.setup.turn_off_backups": "Stop those backups",
    "pyswarm.operations.backups.on_request.back_up_cluster": "Back up the volumes, images and state now",
    "pyswarm.operations.backups.on_request.BackupIncomplete": "Raised when that backup lacks anything",
    "pyswarm.operations.backups.on_request.back_up_volume": "Back up one volume and its group now",
    "pyswarm.operations.backups.volume_restore.list_backups": "List a volume's backups, newest first",
    "pyswarm.operations.backups.volume_restore.restore_volume": "Restore a volume and its group",
    "pyswarm.operations.copies.temporary.plan_copy": "Plan a temporary copy of a stack",
    "pyswarm.operations.copies.temporary.copy_stack": "Start that copy, and wait until it is healthy",
    "pyswarm.operations.copies.temporary.keep_copy": "End its expiry",
    "pyswarm.operations.restarting.restart_service": "Begin to replace a service's tasks",
    "pyswarm.operations.restarting.restart_services": "Do so for several services, and skip jobs",
    "pyswarm.operations.draining.drain_node": "Begin to drain a node",
    "pyswarm.operations.draining.wait_until_drained": "Wait until it can be switched off",
    "pyswarm.operations.upgrades.cluster.upgrade_cluster": "Upgrade the cluster node by node",
    "pyswarm.operations.upgrades.rolling.UpgradeFailed": "Raised when an upgraded node does not become healthy",
    "pyswarm.status.risks.risk_id": "Name one occurrence of a [risk](risks.md), to accept only that",
    "pyswarm.client.Client": "A connection to a manager",
    "pyswarm.transport.rpc.TLS": "The certificates for a remote connection",
    "compose.load.load_project": "Load and validate Compose files",
    "compose.errors.ComposeErrors": "Raised for invalid Compose files, with every problem found",
    "compose.deployment.specs_of": "Convert a loaded project to the specs of a stack",
    "compose.deployment.planned": "Compare those specs with the cluster, as `stack plan` does",
    "compose.deployment.request_of": "Build the request for `Client.deploy` from those specs",
}
"""Other public classes and functions."""

CLIENT_METHODS: Mapping[str, str] = {
    "local": "Connect through the Unix socket of the manager on this machine",
    "close": "Close the connection; `async with` does this for you",
    "accepting": "Return a client whose writes go ahead despite the named [risks](risks.md)",
    "info": "Describe the cluster and the manager",
    "services": "List services",
    "tasks": "List tasks",
    "nodes": "List nodes",
    "networks": "List networks",
    "volumes": "List volumes",
    "secrets": "List secrets, without their values",
    "configs": "List configs",
    "get": "Get an object by its class and its name, id or id prefix",
    "create": "Create an object from a spec",
    "update": "Replace an object's spec; raises `Conflict` if it has changed since you read it",
    "amend": "Change a service by applying a function to its spec, retrying on conflicts",
    "rollback": "Return a service to its previous spec",
    "pause_schedule": "Pause a scheduled job",
    "resume_schedule": "Resume it from its next scheduled time",
    "remove": "Remove an object",
    "deploy": "Create or update a stack in one transaction",
    "remove_stack": "Remove a stack",
    "open_stack": "Let a closed copy act on the world",
    "close_stack": "Close it again",
    "variables": "Get a stack's stored variables",
    "deploy_variables": "Get their values for loading the stack's files, also as a deployer",
    "change_variables": "Set or remove them",
    "pass_variables": "Store another stack's values of some",
    "generate_variables": "Store random values for those that have none",
    "stats": "Get the resource usage of containers",
    "events": "Stream changes to objects",
    "logs": "Stream log lines",
}
"""The public methods of `Client`."""

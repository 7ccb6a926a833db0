"""Plans RUN."""

from collections.abc import Mapping, Sequence
from typing import Literal

from node_agent.images.builds.plan.documents import inline_file, written_documents
from node_agent.images.builds.plan.flags import Flags, parse_choice
from node_agent.images.builds.plan.mounts import plan_mounts
from node_agent.images.builds.plan.scope import Scope
from node_agent.images.builds.plan.steps import PROXY_VARIABLES, SCRIPT_DIRECTORY, InlineFile, Run, SshMount
from pyswarm.errors import Invalid
from pyswarm.images.build_network import BuildNetwork
from pyswarm.images.instructions import HEREDOC, Instruction

_NETWORKS: Sequence[Literal["default", "none", "host"]] = ("default", "none", "host")


def plan_run(instruction: Instruction, scope: Scope) -> Run:
    flags = Flags(instruction, ("mount", "network", "security"), scope.expand)
    if flags.value("security") not in (None, "sandbox"):
        raise Invalid("only --security=sandbox is supported: for more capabilities, set build.privileged")
    argv, script = _command(instruction, scope)
    if not argv:
        raise Invalid("RUN requires at least one argument")
    mounts = plan_mounts(flags.unexpanded("mount"), scope)
    network = parse_choice("--network", flags.value("network") or "default", _NETWORKS)
    build_network = BuildNetwork.parse(scope.outline.request.network)
    if network == "host" and build_network not in (BuildNetwork.OWN, BuildNetwork.HOST):
        # BuildKit demands an entitlement. This only warns, so that Dockerfiles which have built here still do.
        scope.outline.warnings.append(
            "RUN --network=host gives a step the node's network instead of the build's: remove the flag to isolate it"
        )
    scope.spend_on(scope.variables)
    env = dict(scope.variables)
    for mount in mounts:
        if isinstance(mount, SshMount):
            env.setdefault("SSH_AUTH_SOCK", mount.target)
    return Run(
        argv=tuple(argv),
        platform=scope.platform,
        env=env,
        proxy_env=_proxy_env(scope),
        user=scope.user,
        cwd=scope.absolute("."),
        mounts=mounts,
        network=network,
        script=script,
    )


def _command(instruction: Instruction, scope: Scope) -> tuple[Sequence[str], InlineFile | None]:
    """Return the step's arguments, and the script that they execute if it has to be a file."""
    if not instruction.documents:
        return scope.argv(instruction.arguments), None
    if len(instruction.words) > 1 or not HEREDOC.match(instruction.arguments):
        # The documents are the input of a command, so the shell reads them.
        return scope.with_shell(instruction.arguments + written_documents(instruction)), None
    document = instruction.documents[0]
    if not document.text.startswith("#!"):
        return scope.with_shell(document.text), None
    script = inline_file(document.name, document.text)
    return scope.with_shell(f"{SCRIPT_DIRECTORY}/{script.name}"), script


def _proxy_env(scope: Scope) -> Mapping[str, str]:
    """Return the proxies among the build arguments in both spellings, except those that the Dockerfile sets."""
    arguments = scope.outline.request.args
    proxies: dict[str, str] = {}
    for name in PROXY_VARIABLES:
        if value := arguments.get(name) or arguments.get(name.upper()):
            proxies[name] = value
            proxies[name.upper()] = arguments.get(name.upper()) or value
    return {name: value for name, value in proxies.items() if name not in scope.variables}

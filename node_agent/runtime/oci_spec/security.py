"""Parses `security_opt`."""

from node_agent.runtime.oci_spec.context import Context, Security
from pyswarm.errors import Invalid
from pyswarm.rules.containers.system_paths import listed


def read_security(context: Context) -> Security:
    spec = context.spec
    seccomp: str | None = None if spec.privileged else ""
    apparmor = "" if spec.privileged else context.host.apparmor_profile
    unmasked = writable = spec.privileged
    no_new_privileges = spec.no_new_privileges
    paths: dict[str, tuple[str, ...]] = {}
    for index, option in enumerate(spec.security_opt):
        name, value = _option(option)
        where = f"security_opt[{index}]"
        if name == "seccomp":
            seccomp = _seccomp_choice(value, where)
        elif name == "apparmor":
            apparmor = _apparmor_choice(context, value, where)
        elif name == "label":
            if value != "disable":
                context.warnings.append(f"{where}: SELinux labels are not applied on this node")
        elif name == "systempaths" and value == "unconfined":
            unmasked = True
        elif name in ("masked-paths", "readonly-paths"):
            paths[name] = listed(value)
        elif name == "no-new-privileges" and value in ("", "true", "false"):
            no_new_privileges = value != "false"
        elif name == "writable-cgroups" and value in ("", "true", "false", "1", "0"):
            writable = value not in ("false", "0")
        else:
            raise Invalid(
                f"{where}: {option!r} is not a security option: use seccomp=, apparmor=, label=, "
                "systempaths=unconfined, no-new-privileges or writable-cgroups"
            )
    return Security(
        seccomp,
        apparmor,
        unmasked,
        no_new_privileges,
        writable,
        paths.get("masked-paths"),
        paths.get("readonly-paths"),
    )


def _option(text: str) -> tuple[str, str]:
    """Split `name=value`, or Docker's old `name:value`, at whichever separator comes first."""
    cuts = [position for position in (text.find("="), text.find(":")) if position >= 0]
    if not cuts:
        return text, ""
    return text[: min(cuts)], text[min(cuts) + 1 :]


def _seccomp_choice(value: str, where: str) -> str | None:
    if value == "unconfined":
        return None
    if value in ("builtin", "default"):
        return ""
    if not value.lstrip().startswith("{"):
        raise Invalid(
            f"{where}: seccomp takes `unconfined`, `builtin` or the content of a profile, not {value!r} (a "
            "profile file is read by the client, not on the node)"
        )
    return value


DOCKERS_PROFILE = "docker-default"
"""The name of Docker's default AppArmor profile. It selects pyswarm's default profile, which has a different name."""


def _apparmor_choice(context: Context, value: str, where: str) -> str:
    if value == "unconfined":
        return ""
    if value == DOCKERS_PROFILE:
        return context.host.apparmor_profile
    if not context.host.apparmor:
        context.warnings.append(f"{where}: this node has no AppArmor: the profile {value!r} is not applied")
        return ""
    return value

"""Strategies for the values of the Engine API's specs."""

from typing import Any

from hypothesis import strategies as st

from tests.unit.docker_forms import FORMS

SECONDS = st.integers(1, 100).map(lambda n: n * 10**9)
ONLY: dict[str, st.SearchStrategy[Any]] = {
    "BindOptions.Propagation": st.sampled_from(("rslave", "private")),
    "ConfigSpec.Data": st.just("eHg="),
    "ExternalCA.Protocol": st.just("cfssl"),
    "EndpointSpec.Mode": st.sampled_from(("vip", "dnsrr")),
    "Mount.Type": st.just("volume"),
    "Network.Driver": st.just("bridge"),
    "Network.EnableIPv4": st.just(True),
    "NodeSpec.Availability": st.sampled_from(("active", "pause", "drain")),
    "NodeSpec.Role": st.sampled_from(("worker", "manager")),
    "PortConfig.Protocol": st.sampled_from(("tcp", "udp", "sctp")),
    "PortConfig.PublishMode": st.sampled_from(("ingress", "host")),
    "SeccompOpts.Mode": st.just("custom"),
    "SeccompOpts.Profile": st.just("e30="),
    "AppArmorOpts.Mode": st.just("disabled"),
    "TaskRestartPolicy.Condition": st.sampled_from(("none", "on-failure", "any")),
    "TaskSpec.Runtime": st.just("container"),
    "TmpfsOptions.Options": st.just([["exec"], ["uid", "5"]]),
    "UpdateConfig.FailureAction": st.sampled_from(("pause", "continue", "rollback")),
    "UpdateConfig.MaxFailureRatio": st.sampled_from((0.25, 1.0)),
    "UpdateConfig.Order": st.sampled_from(("stop-first", "start-first")),
    **{f"HealthConfig.{name}": SECONDS for name in ("Interval", "Timeout", "StartPeriod", "StartInterval")},
}
"""Fields that accept only some values of their type."""
LEFT_OUT = {
    "Network": ("Id", "Created", "Scope", "Containers", "Peers", "Services", "ConfigOnly", "ConfigFrom"),
    "Volume": ("CreatedAt", "Mountpoint", "Options", "Scope", "Status", "UsageData", "ClusterVolume"),
    "ServiceSpec": ("Networks",),  # the task's own networks take precedence
    "TaskSpec": ("NetworkAttachmentSpec", "PluginSpec"),
    "ConfigReference": ("Runtime",),
    "Privileges": ("CredentialSpec",),
    "SecretSpec": ("Data",),
    "CAConfig": ("SigningCACert", "SigningCAKey"),
    "ExternalCA": ("Options",),
    "RaftConfig": ("ElectionTick", "HeartbeatTick"),
    "Mount": ("ClusterOptions",),
}
"""Fields that are not part of requests, are not returned, or are refused (`REFUSED`)."""
ALTERNATIVES = {
    "BindOptions": (
        ("Propagation", "NonRecursive", "CreateMountpoint", "ReadOnlyNonRecursive"),
        ("ReadOnlyForceRecursive",),
    ),
    "GenericResource": (("NamedResourceSpec",), ("DiscreteResourceSpec",)),
    "SeccompOpts": (("Mode", "Profile"),),
    "SELinuxContext": (("Disable",), ("User", "Role", "Type", "Level")),
    "ServiceMode": (("Replicated",), ("Global",), ("ReplicatedJob",), ("GlobalJob",)),
}
"""Mutually exclusive groups of fields."""
MOUNTS = {
    "bind": "BindOptions",
    "volume": "VolumeOptions",
    "image": "ImageOptions",
    "tmpfs": "TmpfsOptions",
}
NEEDED = {"NetworkAttachmentConfig": ("Target",), "NamedGenericResource": ("Kind", "Value")}
REFUSED: tuple[tuple[str, Any, str], ...] = (
    ("Network", {"ConfigOnly": True}, "ConfigOnly"),
    ("Network", {"ConfigFrom": {"Network": "x"}}, "ConfigFrom.Network"),
    ("Volume", {"ClusterVolumeSpec": {"Group": "x"}}, "ClusterVolumeSpec"),
    ("Spec", {"Raft": {"ElectionTick": 3}}, "Raft.ElectionTick"),
    ("Spec", {"CAConfig": {"ExternalCAs": [{"Options": {"a": "b"}}]}}, "CAConfig.ExternalCAs[0].Options"),
    ("ServiceSpec", {"TaskTemplate": {"Runtime": "plugin"}}, "TaskTemplate.Runtime"),
    ("ServiceSpec", {"TaskTemplate": {"PluginSpec": {"name": "x"}}}, "TaskTemplate.PluginSpec"),
    (
        "ServiceSpec",
        {"TaskTemplate": {"NetworkAttachmentSpec": {"ContainerID": "x"}}},
        "TaskTemplate.NetworkAttachmentSpec",
    ),
    (
        "ServiceSpec",
        {"TaskTemplate": {"ContainerSpec": {"Privileges": {"CredentialSpec": {"File": "x"}}}}},
        "TaskTemplate.ContainerSpec.Privileges.CredentialSpec",
    ),
    (
        "ServiceSpec",
        {"TaskTemplate": {"ContainerSpec": {"Configs": [{"Runtime": {}, "ConfigName": "x"}]}}},
        "TaskTemplate.ContainerSpec.Configs[0].Runtime",
    ),
)


def values(form: str) -> st.SearchStrategy[Any]:
    """Generate any value of a form. For an object, any subset of its fields is generated."""
    if form[0] == "[":
        return st.lists(values(form[1:-1]), min_size=1, max_size=1)
    if form[0] == "{":
        return st.dictionaries(st.sampled_from("ab"), values(form[1:-1]), min_size=1, max_size=1)
    if form in FORMS:
        fields = {
            name: ONLY[f"{form}.{name}"] if f"{form}.{name}" in ONLY else values(inner)
            for name, (inner, _) in FORMS[form].items()
            if name not in LEFT_OUT.get(form, ())
        }
        return _objects(form, fields)
    plain: dict[str, st.SearchStrategy[Any]] = {
        "s": st.just("word"),
        "i": st.integers(1, 99),
        "b": st.just(True),
    }
    return plain.get(form, st.just({}))


def _objects(form: str, fields: dict[str, st.SearchStrategy[Any]]) -> st.SearchStrategy[Any]:
    if form == "Mount":
        return st.one_of(
            st.fixed_dictionaries(
                {"Type": st.just(kind)},
                optional={
                    name: fields[name] for name in ("Source", "Target", "ReadOnly", "Consistency", options)
                },
            )
            for kind, options in MOUNTS.items()
        )
    if form in ALTERNATIVES:
        groups = [{name: fields[name] for name in group} for group in ALTERNATIVES[form]]
        return st.one_of(map(st.fixed_dictionaries, groups))
    needed = {name: fields.pop(name) for name in NEEDED.get(form, ())}
    return st.fixed_dictionaries(needed, optional=fields)

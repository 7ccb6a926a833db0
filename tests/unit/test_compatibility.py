"""The features that nodes and managers of each release are found to have."""

import pytest

from pyswarm import __version__
from pyswarm.api import DeployResponse, RevisionContent, SessionMessage
from pyswarm.compatibility import Feature, Introduced, Reported, supports
from pyswarm.objects import Node, NodeDescription, Service, StackRevision
from pyswarm.specs import Autoscale, ServiceSpec

FEATURES = {name: value for name, value in vars(Feature).items() if isinstance(value, Introduced)}
IN_RESPONSES = {
    "DESCRIPTION_UPDATES": (
        SessionMessage(session_id="s"),
        SessionMessage(session_id="s", takes_descriptions=True),
    ),
    "RELEASE_OPTIONS": (DeployResponse(), DeployResponse(keeps_revisions=True)),
    "MANUAL_SCALING": (Service(id="s", spec=ServiceSpec(autoscale=Autoscale(min=2))), Service(id="s")),
    "KEEP_SECRETS": (DeployResponse(), DeployResponse(restored=RevisionContent())),
    "SKIPPED_STEPS": (DeployResponse(), DeployResponse(stack_revision=StackRevision(id="r", steps=("s",)))),
}
OF_NODES = {name for name in FEATURES.keys() - IN_RESPONSES.keys() if isinstance(FEATURES[name], Reported)}

FIELDS_0_3 = {"volume_filesystem": "ext4", "preflight": True}
FIELDS_0_4 = {**FIELDS_0_3, "project_files": True}
ADDED_IN_0_3 = {
    "BACKUP_SERIES",
    "BLOCK_TRANSFER",
    "DIRECT_IMAGE_TRANSFER",
    "DOMAINS",
    "KEPT_REPLICAS",
    "PORT_RANGES",
    "PREFLIGHT",
    "VOLUME_GROUPS",
}
ADDED_SINCE_0_5 = {
    "GENERATIONS",
    "COMPRESSION",
    "IMAGE_COMPRESSION_FIELD",
    "ATTACH_WITH_RESTARTS",
    "BUILD_BATCHES",
    "SECRET_DIGESTS",
    "DURABLE_VOLUME_REMOVAL",
    "REBOOTS",
    "REQUESTED_BACKUPS",
    "SUPPLIED_BASES",
    "OWN_BASES",
    "LAYER_PREFETCH",
    "SIGN_IN",
    "PAUSED_SCHEDULES",
    "PLAIN_PATH_PROBES",
    "DATABASE_DUMPS",
    "REFILLS",
    "KEPT_LOGS",
    "ROUTE_CHECKS",
    "DRAIN_OUTCOMES",
    "PREVIEWS",
    "SHARED_VOLUMES",
    "STACK_KEYS",
    "VOLUME_COPY",
    "PRE_START",
    "VOLUME_READERS",
    "WILDCARD_PATHS",
}


def features_of(node):
    return {name for name in OF_NODES if supports(node, FEATURES[name])}


@pytest.mark.parametrize(
    ("version", "fields", "expected"),
    [
        ("0.1.0", {}, set()),
        ("0.2.0", {}, set()),
        ("0.2.0.1", {}, set()),
        ("0.3.0rc1", FIELDS_0_3, ADDED_IN_0_3),
        ("0.3.0", FIELDS_0_3, ADDED_IN_0_3),
        (
            "0.4.0",
            FIELDS_0_4,
            OF_NODES
            - ADDED_SINCE_0_5
            - {
                "CLUSTER_BACKUPS",
                "DNS_RECORDS",
                "IMAGE_BACKUPS",
                "INHERITED_VOLUMES",
                "PREFETCH_MOUNTS",
                "RENAMED_RESTORES",
            },
        ),
        ("0.5.0.1", FIELDS_0_4, OF_NODES - ADDED_SINCE_0_5),
        ("0.10.0", FIELDS_0_4, OF_NODES),
        ("9.0", FIELDS_0_4, OF_NODES),
    ],
)
def test_a_node_has_the_features_of_its_release(version, fields, expected):
    assert (
        features_of(Node(id="n", description=NodeDescription(engine_version=version, **fields))) == expected
    )
    assert {name for name in OF_NODES if FEATURES[name].is_in(version)} == expected


def test_a_node_without_a_description_blocks_no_domain_and_has_nothing_else():
    assert features_of(Node(id="n")) == {
        *ADDED_SINCE_0_5,
        "CLUSTER_BACKUPS",
        "DNS_RECORDS",
        "DOMAINS",
        "IMAGE_BACKUPS",
        "INHERITED_VOLUMES",
        "PREFETCH_MOUNTS",
        "PROXY_OPTIONS",
        "RENAMED_RESTORES",
        "UI_DOMAIN",
    }
    assert features_of(None) == set()


@pytest.mark.parametrize("name", IN_RESPONSES)
def test_a_response_shows_its_senders_feature(name):
    assert [supports(response, FEATURES[name]) for response in IN_RESPONSES[name]] == [False, True]


def test_this_release_has_every_feature_and_every_fallback_is_still_needed():
    assert [name for name, feature in FEATURES.items() if not feature.is_in(__version__)] == []

"""A plan says each change to a Compose file in words, and nothing else."""

import pytest

from compose.deployment import specs_of
from compose.load import load_project
from pyswarm.rules.services.change_sentences import sentences
from pyswarm.rules.stacks.outside_changes import differences


def service(directory, lines):
    image = "" if "image:" in lines else "image: app:1, "
    (directory / "compose.yml").write_text(f"services: {{web: {{{image}{lines}}}}}\nvolumes: {{data: }}")
    return specs_of(load_project([str(directory / "compose.yml")], environ={}), "shop").services[0]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "x-pyswarm: {domains: [wiki.test]}", "add https://wiki.test"),
        ("x-pyswarm: {domains: [wiki.test]}", "", "remove https://wiki.test"),
        (
            "",
            "x-pyswarm: {domains: [{host: a.test, port: 81, sign_in: true}]}",
            "add https://a.test (port: 81, sign_in: true)",
        ),
        (
            "x-pyswarm: {domains: [a.port.test]}",
            "x-pyswarm: {domains: [{host: a.port.test, sticky: true}]}",
            "change sticky of domain a.port.test from false to true",
        ),
        (
            "",
            "x-pyswarm: {domains: [{host: a.test, request_headers: {Key: x}}]}",
            "add https://a.test (request_headers: Key: (hidden))",
        ),
        ("", "image: 'app:2'", "change the image from app:1 to app:2"),
        ("", "deploy: {replicas: 3}", "scale from 1 to 3 replicas"),
        ("environment: [A=1]", "environment: [A=]", 'set variable A to ""'),
        ("environment: [A=1]", "environment: [A=2]", "change variable A"),
        ("labels: [a=1]", "", "remove label a"),
        ("", "ports: ['53:53/udp']", "publish port 53:53/udp"),
        ("", "volumes: ['data:/data:ro']", "mount shop_data at /data (read_only: true)"),
        ("", "command: [sh, -c, 'a b']", "set command"),
        ("mem_limit: 64m", "mem_limit: 1g", "change resources.limits.memory from 64MiB to 1GiB"),
        ("", "deploy: {update_config: {order: start-first}}", "set update_config to order: start-first"),
        (
            "deploy: {update_config: {order: stop-first}}",
            "deploy: {update_config: {order: start-first}}",
            "change update_config.order from stop-first to start-first",
        ),
        (
            "x-pyswarm: {domains: [a.test]}",
            "x-pyswarm: {domains: [a.test]}, deploy: {update_config: {order: start-first}}",
            "let update_config.order apply to volumes",
        ),
        (
            "",
            "healthcheck: {test: [CMD, ok], interval: 5s}",
            "set healthcheck to test: (hidden), interval: 5",
        ),
    ],
)
def test_a_change_is_one_sentence(tmp_path, old, new, expected):
    assert sentences(differences(service(tmp_path, old), service(tmp_path, new))) == [expected]

"""A setting is an error if ignoring it would open an app, or leave data unprotected."""

import pytest

from compose.convert import convert_stack
from compose.errors import ComposeErrors
from compose.load import load_project

BRIDGE = "com.docker.network.bridge"


@pytest.fixture
def convert(tmp_path):
    def convert(service="", top="", **environ):
        file = tmp_path / "compose.yml"
        file.write_text(f"{top}\nservices: {{web: {{image: x, {service}}}}}")
        return convert_stack(load_project([file], environ=environ, project_name="shop"), "shop")

    return convert


def domain(secret):
    return f'x-pyswarm: {{domains: [{{host: a.test, basic_auth: "{secret}"}}]}}'


def network(option):
    return f"networks: {{default: {{driver_opts: {{{BRIDGE}.{option}}}}}}}"


@pytest.mark.parametrize(
    ("service", "top", "error"),
    [
        (domain("${USERS}"), "", "basic_auth: is empty because USERS is not set"),
        ("", 'x-pyswarm: {previews: {domain: a.test, basic_auth: "$USERS"}}', "USERS is not set"),
        ("deploy: {x-pyswarm: {schedule: '@daily'}}", "", "directly under a service"),
        ("x-pyswam: {schedule: '@daily'}", "", 'did you mean "x-pyswarm"'),
        ("x-PySwram: {schedule: '@daily'}", "", 'did you mean "x-pyswarm"'),
        ("x-pyswarm.schedule: '@daily'", "", 'did you mean "x-pyswarm"'),
        ("volumes: [data:/d]", "volumes: {data: {x-pyswarn: {copies: 2}}}", 'did you mean "x-pyswarm"'),
        ("volumes: [data:/d]", "volumes: {data: {external: true, x-pyswarm: {copies: 2}}}", "external"),
        ("volumes_from: ['container:data']", "", "not a service of this file"),
        ("network_mode: vpn", "", 'unknown network mode "vpn"'),
        ("", network("host_binding_ipv4: 127.0.0.1"), "write the address in each published port"),
        ("", network("enable_icc: 'false'"), "separate networks"),
    ],
)
def test_a_setting_that_would_be_ignored_is_an_error(convert, service, top, error):
    with pytest.raises(ComposeErrors, match=error):
        convert(service, top)


@pytest.mark.parametrize(
    ("service", "top"),
    [
        (domain("${USERS:-}"), ""),
        (domain("${EMPTY}"), ""),
        ("x-swarm: 1, x-pyswarm-off: {schedule: '@daily'}", ""),
        ("volumes: [data:/d]", "volumes: {data: {external: true}}"),
        ("", network("host_binding_ipv4: 0.0.0.0")),
        ("", network("enable_icc: 'true'")),
    ],
)
def test_a_deliberate_or_harmless_setting_passes(convert, service, top):
    assert convert(service, top, EMPTY="").warnings == ()

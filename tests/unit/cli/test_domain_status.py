"""What users see of domains and certificates: `domain`, `why`, `doctor`, metrics, and who may see and renew them."""

import pytest

from engine_api.metrics import Scrape, exposition
from pyswarm.api import Empty, InfoResponse, ListRequest, RenewCertificateRequest
from pyswarm.errors import Invalid, NotFound, PermissionDenied
from pyswarm.objects import Certificate, Grant
from pyswarm.transport import pki
from tests.unit.certificate_leader import NODE
from tests.unit.cli_manager import CliManager
from tests.unit.dns_cluster import flat
from tests.unit.engine_api.metric_samples import samples, value
from tests.unit.manager.auth.rbac_cluster import ROOT, SHOP, cluster
from tests.unit.sample_domains import NOW, OBJECTS, REPORT


@pytest.fixture
def swarm(tmp_path):
    with CliManager(tmp_path, objects=OBJECTS) as manager:
        manager.report_proxy(NODE, REPORT)
        yield manager


def test_the_list_shows_each_certificate_and_explains_problems(swarm) -> None:
    listed = swarm("domain", "ls")
    assert list(map(flat, listed.stdout.splitlines())) == [
        "URL SERVICE STATE TASKS CERTIFICATE EXPIRES",
        "https://blog.example.com blog_web Failed 1 ACME",
        "https://old.example.com shop_web Warning 1 secret in 5 days",
        "https://shop.example.com shop_web Ready 1 Test CA in 80 days",
    ]
    assert "blog.example.com resolves to an address that is not a node of this cluster" in flat(listed.stderr)
    assert "in 3 days; `pyswarm domain renew blog.example.com` starts it now" in flat(listed.stderr)
    assert swarm("domain", "ls", "--format", "{{.Host}} {{.Requests}}").stdout.endswith(
        "shop.example.com 1200\n"
    )


def test_why_and_doctor_report_domains(swarm) -> None:
    assert flat(swarm("why", "shop.example.com").stdout) == (
        "shop.example.com: Healthy: https://shop.example.com goes to 1 task of shop_web. "
        "Its certificate (Test CA) expires in 80 days."
    )
    for name in ((), ("blog",), ("blog_web",), ("https://blog.example.com/",)):
        assert "Point blog.example.com at the nodes" in flat(swarm("why", *name, code=1).stdout)
    assert "blog" not in swarm("why", "shop", code=1).stdout
    assert "domains: 2 problems ! blog.example.com: the CA's" in flat(swarm("doctor", "--all", code=1).stdout)


def test_the_cluster_ca_exists_before_the_first_deploy_and_stays(swarm) -> None:
    root = swarm("domain", "ca").stdout
    assert pki.load_certificates(root)[0].subject.rfc4514_string() == "CN=pyswarm cluster CA c1"
    assert swarm("domain", "ca").stdout == root


def test_acme_settings_are_checked_kept_and_reset(swarm, tmp_path) -> None:
    (tmp_path / "root.pem").write_text("\ufeff" + swarm("domain", "ca").stdout)
    (tmp_path / "junk").write_bytes(b"\x30\x82\xff")
    swarm("secret", "create", "eab", "-", input="a2V5")
    swarm("domain", "acme", "--directory", "https://ca.internal/acme", "--cacert", str(tmp_path / "root.pem"))
    shown = swarm("domain", "acme", "--eab-key-id", "kid", "--eab-secret", "eab").stdout
    assert (
        flat(shown)
        == "Directory: https://ca.internal/acme Roots: from --cacert Binding: kid, with the secret eab"
    )
    for flags, message in [
        (("--directory", "http://ca.internal/"), "not an https:// URL"),
        (("--cacert", str(tmp_path / "junk")), "in PEM form"),
        (("--cacert", str(tmp_path / "none")), "none"),
        (("--email", "me"), "not an email address"),
        (("--eab-secret", "typo"), "such secret: typo"),
        (("--eab-secret", ""), "needs both"),
        (("--dns-command", "hook.sh"), "absolute path"),
        (("--dns-always",), "need --dns-command"),
    ]:
        assert message in swarm("domain", "acme", *flags, code=6 if "typo" in flags else 1).stderr
    assert swarm("domain", "acme").stdout == shown
    assert "Let's Encrypt" in swarm("domain", "acme", "--directory", "").stdout


async def test_a_stack_operator_sees_and_renews_only_their_own_domains() -> None:
    async with cluster(*OBJECTS[1:]) as swarm:
        ann = await swarm.user("ann", SHOP, Grant(role="viewer", stack="blog"))
        bob = await swarm.user("bob", SHOP)
        assert {each.stack for each in (await swarm.api.domains(Empty(), bob)).domains} == {"shop"}
        for peer, error in ((ann, PermissionDenied), (bob, NotFound)):
            with pytest.raises(error):
                await swarm.api.renew_certificate(RenewCertificateRequest(host="blog.example.com"), peer)
        await swarm.api.renew_certificate(RenewCertificateRequest(host="shop.example.com"), bob)
        record = await swarm.leader.controller.read(lambda view: view.get(Certificate, "shop.example.com"))
        assert (record.renew_at, record.chain) == (0.0, "chain")
        with pytest.raises(Invalid, match="unknown kind"):  # not even an administrator gets the keys
            await swarm.api.list(ListRequest(kind="certificate"), ROOT)


async def test_metrics_report_when_a_certificate_expires() -> None:
    async with cluster(*OBJECTS[1:]) as swarm:
        domains = (await swarm.api.domains(Empty(), ROOT)).domains
    found = samples(exposition(Scrape(info=InfoResponse(), domains=domains)).decode())
    left = (
        value(found, "pyswarm_certificate_expiry_time_seconds", host="old.example.com", source="secret") - NOW
    )
    assert left == pytest.approx(5 * 86_400)
    hosts = ("shop.example.com", "old.example.com", "blog.example.com")
    assert [value(found, "pyswarm_certificate_expiring", host=host) for host in hosts] == [0, 1, 0]
    assert [value(found, "pyswarm_certificate_failing", host=host) for host in hosts] == [0, 0, 1]
    assert value(found, "pyswarm_domain_unhealthy", host=hosts[2], reason="challenge_failed") == 1

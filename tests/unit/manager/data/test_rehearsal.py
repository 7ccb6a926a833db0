"""A cluster that was restored on a new machine contacts none of the original's services until it takes over."""

import asyncio
from dataclasses import replace

from cli.commands import doctor
from manager.domains.certificates import status
from manager.domains.certificates.worker import CertificateWorker
from manager.leader.workers import workers
from manager.mounts.backup_series import as_copy
from manager.notifications.delivery import Delivery
from manager.notifications.watcher import Watcher
from manager.releases.auto_update import ImageUpdater
from pyswarm.objects import Cluster
from pyswarm.plumbing.concurrency import run_concurrently
from pyswarm.rules.domains import descriptions as domain_descriptions
from pyswarm.specs import AcmeSettings, Route
from pyswarm.status.codes import Code
from tests.unit.certificate_leader import certifying, cluster, site
from tests.unit.cli_manager import CliManager
from tests.unit.leader import leading


async def test_workers_that_contact_the_outside_start_at_the_takeover(monkeypatch) -> None:
    started = asyncio.Queue()
    for worker in (ImageUpdater, Watcher, Delivery):
        monkeypatch.setattr(worker, "run", lambda self: started.put(type(self)))
    async with leading() as leader:
        await leader.put(as_copy(leader.controller.state.view.cluster, "x"))
        by_name = workers(leader.parts, {})
        names = ("image updates", "notifications", "notification delivery")
        async with run_concurrently(*(by_name[name]() for name in names)):
            await leader.put(replace(leader.controller.state.view.cluster, unlock_key=b"another change"))
            assert started.empty()
            await leader.put(replace(leader.controller.state.view.cluster, backup_series="c1+x"))
            assert {await started.get() for _ in names} == {ImageUpdater, Watcher, Delivery}


async def test_only_acme_certificates_wait_for_the_takeover(monkeypatch) -> None:
    ordered = asyncio.Queue()

    async def order(self, record):
        ordered.put_nowait(record.id)
        await asyncio.Event().wait()

    monkeypatch.setattr(CertificateWorker, "_from_acme", order)
    copy = as_copy(cluster(AcmeSettings(directory="https://127.0.0.1:1/directory")), "x")
    async with certifying([copy, site("shop.test", Route(host="own.test", tls="cluster"))]) as leader:
        assert (await leader.settled("own.test")).chain
        assert ordered.empty()
        view = leader.controller.state.view
        _, shop = status.domains(view, leader.reports, 0.0, lambda service: True)
        assert shop.reasons[0].code == Code.CERTIFICATE_PAUSED
        assert "backup --take-over" in domain_descriptions.remedy(shop, 0.0)
        await leader.put(replace(view.cluster, backup_series="c1+x"))
        assert await ordered.get() == "shop.test"


def test_commands_say_what_is_paused_until_the_takeover(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(doctor, "_check_this_machine", lambda app: {})
    monkeypatch.setattr(doctor, "MANAGER_TIMEOUT", 60.0)
    commands = (("why",), ("doctor",), ("doctor", "--all"), ("notification", "ls"), ("stack", "git", "ls"))
    with CliManager(tmp_path, objects=[as_copy(Cluster(id="c1"), "x")]) as swarm:

        def warned() -> set[bool]:
            results = (swarm(*command, code=None) for command in commands)
            return {"backup --take-over" in " ".join((r.stdout + r.stderr).split()) for r in results}

        assert warned() == {True}
        swarm("backup", "--take-over")
        assert warned() == {False}

"""All failures, in the order in which they are played. README.md has a row for each.

The apps take turns, so that few failures have to wait until an earlier one has cleared."""

from collections.abc import Collection

from tests.failures import certificates, channels, databases, processes, releases, servers
from tests.failures.trials import Failure

_DISK = ("server",)
FAILURES = (
    Failure("crash-loop", "chat", databases.damage_data),
    Failure("wrong-password", "blog", databases.change_password),
    Failure("hang", "shop", processes.hang),
    Failure("500-release", "chat", releases.release_errors),
    Failure("full-disk", "blog", servers.fill_disk, _DISK),
    Failure("lost-label", "shop", databases.remove_node_label),
    Failure("expired-certificate", "chat", certificates.let_expire),
    Failure("stopped-database", "blog", databases.stop),
    Failure("failed-migration", "shop", releases.release_failing_migration),
    Failure("crashing-release", "chat", releases.release_crash),
    Failure("hung-database", "chat", databases.hang),
    Failure("crashing-only-replica", "blog", releases.release_crash_with_data),
    Failure("crashing-worker", "shop", processes.misconfigure_worker),
    Failure("release-in-outage", "chat", releases.release_during_outage),
    Failure("no-inodes", "blog", servers.use_up_inodes, _DISK),
    Failure("memory-kills", "shop", processes.exhaust_memory),
    Failure("broken-plugin", "blog", processes.install_broken_plugin),
    Failure("broken-channel", "chat", channels.close_mailbox, (channels.PAGER,)),
    Failure("memory-limit", "blog", databases.lower_memory_limit),
    Failure("broken-page", "shop", processes.read_broken_page),
    Failure("crawler", "blog", processes.crawl),
    Failure("blocked-overlay", None, servers.block_overlay_port),
    Failure("dead-worker", None, servers.kill_worker),
    Failure("dead-leader", None, servers.kill_leader),
)


def select(names: Collection[str], apps: Collection[str]) -> list[Failure]:
    """Return the failures with these names that can be played with these apps. Either may be empty, for all."""
    named = (failure for failure in FAILURES if not names or failure.name in names)
    return [failure for failure in named if not apps or failure.app in (None, *apps)]


def apps_for(failures: Collection[Failure]) -> list[str]:
    """Return the apps that the failures need. For those of servers, the smallest will do."""
    return sorted({failure.app for failure in failures if failure.app}) or ["chat"]

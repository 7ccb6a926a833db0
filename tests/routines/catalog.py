"""All routines, in the order in which they are played. docs/reference/routines.md has a row for each."""

from collections.abc import Collection

from tests.routines import copies, daily_work, data, recovery, releases, servers, shop_features
from tests.routines.playing import Routine, in_projects

_START = (
    Routine("set-up", servers.set_up),
    Routine("deploy", in_projects(daily_work.deploy)),
    Routine("use", in_projects(daily_work.use)),
    Routine("domain", in_projects(daily_work.add_domain)),
)
ROUTINES = (
    *_START,
    Routine("look-inside", in_projects(daily_work.look_inside)),
    Routine("one-off", in_projects(daily_work.run_one_off)),
    Routine("background-work", in_projects(daily_work.run_background_work, ["shop"])),
    Routine("psql", in_projects(daily_work.connect_psql, ["shop"])),
    Routine("unchanged", in_projects(releases.deploy_unchanged)),
    Routine("setting", in_projects(releases.change_setting)),
    Routine("new-version", in_projects(releases.deploy_new_version)),
    Routine("bad-release", releases.roll_back_bad_release),
    Routine("past-migration", releases.roll_back_past_migration),
    Routine("old-error", in_projects(daily_work.find_error_after_ten_deploys, ["chat"])),
    Routine("scale", in_projects(releases.restart_and_scale, ["shop", "chat"])),
    Routine("image-update", in_projects(releases.follow_image, ["blog", "chat"])),
    Routine("git-connect", in_projects(releases.connect_repository)),
    Routine("git-commit", in_projects(releases.commit_new_version), needs=["git-connect"]),
    Routine("readme-commit", in_projects(releases.commit_readme, ["blog", "shop"]), needs=["git-connect"]),
    Routine("git-disconnect", in_projects(releases.disconnect_repository), needs=["git-connect"]),
    Routine("database-update", in_projects(releases.update_database, ["blog", "shop"])),
    Routine("password", in_projects(daily_work.change_password, ["shop"])),
    Routine("staging", in_projects(daily_work.copy_to_staging, ["shop"])),
    Routine(
        "major-upgrade",
        in_projects(data.upgrade_postgres, ["shop"]),
        images=[data.NEW_POSTGRES],
        maintenance_page=True,
    ),
    Routine("crash", in_projects(data.crash_database)),
    Routine("wrong-setting", data.misconfigure_database, needs_health_checks=True),
    Routine("power-cut", servers.cut_all_power),
    Routine("backup", data.back_up),
    Routine("restore", in_projects(data.restore), needs=["backup"], maintenance_page=True),
    Routine("upgrade", servers.upgrade_pyswarm),
    Routine("volume-move", servers.move_volume, maintenance_page=True),
    Routine("reboot", servers.reboot_without_drain, needs=["volume-move"]),
    Routine("drain", servers.drain_and_reboot, maintenance_page=True),
    Routine("reboot-all", servers.reboot_all),
    Routine("attachments", in_projects(shop_features.add_attachments, ["shop"])),
    Routine("no-pause", releases.update_without_pause, needs=["attachments"]),
    Routine("reminders", in_projects(shop_features.add_reminders, ["shop"]), needs=["attachments"]),
    Routine("restore-file", in_projects(recovery.restore_file, ["shop"]), needs=["backup", "reminders"]),
    Routine("undo-release", in_projects(recovery.undo_release, ["shop"]), needs=["reminders"]),
    Routine("refresh-staging", in_projects(recovery.refresh_staging, ["shop"]), needs=["reminders"]),
    Routine("scrub-staging", in_projects(copies.refresh_with_scrub, ["shop"]), needs=["reminders"]),
    Routine("rehearse", in_projects(copies.rehearse_migration, ["shop"]), needs=["reminders"]),
    Routine("undo-removal", recovery.restore_removed_stack, needs=["reminders"]),
    Routine(
        "database-apart",
        in_projects(recovery.move_database_apart, ["shop"]),
        needs=["reminders"],
        maintenance_page=True,
    ),
    Routine("point-in-time", in_projects(recovery.save_log, ["shop"]), needs=["backup", "reminders"]),
    Routine("undo-delete", in_projects(recovery.undo_delete, ["shop"]), needs=["point-in-time"]),
    Routine("bring-back", in_projects(copies.bring_back_rows, ["shop"]), needs=["point-in-time"]),
    Routine("lost-database", recovery.restore_lost_server, needs=["point-in-time", "database-apart"]),
    Routine("new-machine", in_projects(recovery.rehearse_on_new_machine, ["shop"]), needs=["point-in-time"]),
    Routine(
        "undo-restore", in_projects(recovery.restore_backup_and_undo, ["shop"]), needs=["backup", "reminders"]
    ),
    Routine("named-volume", in_projects(data.name_anonymous_volume, ["blog", "shop"]), maintenance_page=True),
    Routine("failover-setting", in_projects(data.turn_on_failover), needs=["named-volume"]),
    Routine("bigger-server", servers.move_to_bigger_server, maintenance_page=True),
    Routine("move-with-replica", servers.move_volume, needs=["failover-setting"], maintenance_page=True),
    Routine("dead-server", data.lose_server, needs=["move-with-replica"]),
    Routine("remove", in_projects(daily_work.remove)),
    Routine("uninstall", servers.uninstall, needs=["remove"]),
)


def select(names: Collection[str]) -> list[Routine]:
    """Return these routines, with the earlier ones that they need."""
    wanted = {*names, *(routine.name for routine in _START)}
    for routine in reversed(ROUTINES):
        if routine.name in wanted:
            wanted.update(routine.needs)
    return [routine for routine in ROUTINES if routine.name in wanted]

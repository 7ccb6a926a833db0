"""Routines that change an app: by a deploy, a commit or a new image."""

import re
from collections.abc import Callable

from pyswarm.objects import StackRevision
from tests.e2e.cluster import until
from tests.routines import manual, registry
from tests.routines.lab import DEADLINE
from tests.routines.playing import in_projects
from tests.routines.shells import Project, Team

GIT_GUIDE = "docs/guides/git.md"
RELEASES_GUIDE = "docs/guides/releases.md"
_STRICT_MIGRATION = """\
from django.core.management import call_command
from django.db import connection
from django.db.migrations.loader import MigrationLoader
loader = MigrationLoader(connection)
unknown = loader.applied_migrations.keys() - loader.disk_migrations.keys()
assert not unknown, f"unknown revision {unknown}"
call_command("migrate")
"""
"""Makes Django refuse a schema that is newer than its code, as Alembic does."""


def deploy_unchanged(project: Project) -> None:
    assert "up to date" in project.deploy()


def change_setting(project: Project) -> None:
    project.may_restart(*project.app.own_services)
    expected = {"greeting": "Hello"}
    if project.app.name == "blog":
        project.app.write("uploads.ini", "upload_max_filesize = 128M\n")
        expected["upload_limit"] = "128M"
    project.follow("Set an environment variable")
    assert expected.items() <= project.about().items()


def deploy_new_version(project: Project) -> None:
    project.may_restart(*project.app.own_services)
    version = project.app.prepare_release()
    project.deploy()
    _check_version(project, version)


def roll_back_bad_release(team: Team) -> None:
    # A single replica is down until the rollback, which may take long enough for an alarm.
    team.is_accident = True
    in_projects(_deploy_and_roll_back)(team)


def _deploy_and_roll_back(project: Project) -> None:
    # The broken version may start several times before the deploy gives up.
    project.may_restart(*project.app.own_services, times=10)
    good_version = project.about()["version"]
    project.run("cp -a . ../good")
    project.app.prepare_release(broken=True)
    output = project.attempt(project.deploy_command)
    assert output.code == 1 and "oops" in output.text, "the deploy fails with the app's own error"
    history, _ = project.follow("Roll back a deploy (undo, rollback)")
    assert "failed" in history
    assert project.about()["version"] == good_version
    project.run("cp -af ../good/. . && rm -r ../good")


def update_without_pause(team: Team) -> None:
    team.is_accident = True  # the bad release may raise an alarm
    in_projects(_update_without_pause, ["shop"])(team)


def _update_without_pause(project: Project) -> None:
    """One replica with uploads gets a good and a bad release, and no request may fail."""
    app = project.app
    project.allowed.no_request_fails = True
    with app.editing() as file:
        usual_settings = file["services"]["web"]["deploy"]
        file["services"]["web"]["deploy"] = {"replicas": 1}
    project.deploy()

    version = app.prepare_release()
    with app.editing() as file:
        file["services"]["web"]["deploy"]["update_config"] = {"order": "start-first"}
    project.deploy()
    _check_version(project, version)

    _deploy_and_roll_back(project)
    assert not project.lab.browser.call(app.broken_attachments())
    project.may_warn("several tasks can write to volume shop_uploads")
    with app.editing() as file:
        file["services"]["web"]["deploy"] = usual_settings
    project.deploy()


def roll_back_past_migration(team: Team) -> None:
    team.is_accident = True  # the first rollback fails
    in_projects(_roll_back_past_migration, ["shop"])(team)


def _roll_back_past_migration(project: Project) -> None:
    app = project.app
    project.may_restart(*app.own_services, times=3)
    project.may_warn("step shop_migrate is skipped")
    with app.editing() as file:
        usual_command = file["services"]["migrate"]["command"]
        file["services"]["migrate"]["command"] = ["python", "manage.py", "shell", "-c", _STRICT_MIGRATION]
    project.deploy()
    old_version, old_revision = project.about()["version"], project.lab.state().newest_revision(app.name)
    new_version = app.prepare_release()
    project.deploy()
    _check_version(project, new_version)

    names = {"1": str(old_revision.number)}
    plain, skipping = project.commands("Rolling back past a migration", names, RELEASES_GUIDE)
    output = project.attempt(plain)
    assert output.code == 1 and "unknown revision" in output.text, "the rollback fails with the step's error"
    assert skipping in re.sub(r"\s+", " ", output.text), "the error names the manual's command"
    assert project.about()["version"] == new_version
    project.run(skipping)
    assert project.about()["version"] == old_version

    with app.editing() as file:
        file["services"]["migrate"]["command"] = usual_command
    project.deploy()
    _check_version(project, new_version)


def restart_and_scale(project: Project) -> None:
    project.may_restart("web")
    service = f"{project.app.name}_web"
    before = {task.id for task in project.lab.state().running(service)}
    project.follow("Restart or scale a service", {"web=2": "web=3"})
    after = {task.id for task in project.lab.state().running(service)}
    assert len(after) == 3 and before.isdisjoint(after)
    _, scale_back = project.commands("Restart or scale a service")
    project.run(scale_back)


def follow_image(project: Project) -> None:
    app = project.app
    project.may_restart(app.web)
    setting = manual.setting("Following an image's tag", GIT_GUIDE)["services"]["web"]["x-pyswarm"]
    setting["auto_update"]["every"] = "10s"
    with app.editing() as file:
        file["services"][app.web]["x-pyswarm"] |= setting
    project.deploy()
    version = _move_tag(project, app.web)
    _wait_for_revision(project, lambda revision: revision.trigger == "image")
    _check_version(project, version)


def connect_repository(project: Project) -> None:
    if project.app.name == "shop":  # the sandbox builds its image anew
        project.may_restart(*project.app.own_services)
    url = project.lab.laptop.create_repository(project.directory)
    names = {"https://git.example.com/shop.git": url, "--path deploy": "--poll 10s"}
    project.follow("Following a repository", names, GIT_GUIDE)


def commit_new_version(project: Project) -> None:
    project.may_restart(*project.app.own_services)
    version = project.app.prepare_release()
    _push_and_wait(project, f"Release version {version}")
    _check_version(project, version)


def commit_readme(project: Project) -> None:
    """The database's tag has moved meanwhile, but nobody has asked for that image."""
    _move_tag(project, "db")
    project.app.write("README.md", "Push to deploy.\n")
    _push_and_wait(project, "Add a README")
    _wait_for_mail(project, "newer")


def disconnect_repository(project: Project) -> None:
    project.run(f"pyswarm stack git disconnect {project.app.name}")


def update_database(project: Project) -> None:
    project.may_restart("db")
    if project.app.name == "shop":  # after deploys from git, its image is built outside the sandbox again
        project.may_restart(*project.app.own_services)
    version = _move_tag(project, "db")
    project.deploy()
    assert project.run("pyswarm exec db cat /app/VERSION").strip() == version


def _move_tag(project: Project, service: str) -> str:
    """Publish a new version under the tag that the service uses, and return its number."""
    version = project.app.next_version()
    name, tag = project.app.compose_file()["services"][service]["image"].split(":")
    registry.push_release(name, tag, {"app/VERSION": f"{version}\n"})
    return version


def _push_and_wait(project: Project, message: str) -> None:
    commit = project.lab.laptop.push(project.directory, message)
    _wait_for_revision(project, lambda revision: commit in (revision.commit, revision.live_commit))


def _wait_for_revision(project: Project, is_awaited: Callable[[StackRevision], bool]) -> None:
    def has_succeeded() -> bool:
        revision = project.lab.state().newest_revision(project.app.name)
        return is_awaited(revision) and revision.state == "succeeded"

    until(has_succeeded, f"{project.app.name} deploys by itself", DEADLINE)


def _wait_for_mail(project: Project, text: str) -> None:
    def has_arrived() -> bool:
        mails = project.lab.mailboxes.read("developers")
        return any(project.app.name in mail.subject and text in mail.body for mail in mails)

    until(has_arrived, f"a mail about {project.app.name} says {text!r}", DEADLINE)


def _check_version(project: Project, version: str) -> None:
    assert project.about()["version"] == version
    if project.app.name == "shop":
        assert f"migration-{version}" in project.stored_records()

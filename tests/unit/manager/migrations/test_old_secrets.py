"""The migrations of secrets."""

from pyswarm.objects import Secret, StackRevision
from pyswarm.specs import STACK_LABEL, SecretSpec
from tests.unit.manager.migrations.stores import migrated


async def test_the_secrets_that_a_setting_has_left_are_reserved():
    def secret(name, password, operator="", labels=()):
        data = f"RESTIC_PASSWORD={password}".encode()
        return Secret(id=name, spec=SecretSpec(name=name, data=data, labels=dict(labels)), operator=operator)

    left = [
        secret("cluster-backups", "one"),
        secret("cluster-backups-2", "two"),
        secret("backup-0123456789ab", "three"),
        secret("copy", "one"),
        secret("dns-provider", "", labels={"pyswarm.dns-provider": "true"}),
    ]
    unrelated = [
        secret("own-restic", "four"),
        secret("cluster-backups-3", ""),
        secret("guess", "one", operator="ann"),
        secret("shop_guess", "one", labels={STACK_LABEL: "shop"}),
    ]
    stored = await migrated(*left, *unrelated)
    assert [s for s in (*left, *unrelated) if stored[s.id].reserved_for] == left


async def test_the_last_log_lines_of_a_revision_are_masked():
    key = Secret(id="key", spec=SecretSpec(name="shop_key", data=b"sesame-1", labels={STACK_LABEL: "shop"}))
    stored = await migrated(key, StackRevision(id="r1", stack="shop", number=1, output="key: sesame-1\n"))
    assert stored["r1"].output == "key: ***\n"

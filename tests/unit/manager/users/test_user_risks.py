"""What an administrator is told before she removes a user, revokes her credentials or lowers her roles."""

from dataclasses import replace
from functools import partial

import pytest

from manager.users.handlers import stage_removal, stage_save
from pyswarm.api import RemoveUserRequest, SaveUserRequest
from pyswarm.identity.stack_names import stack_labels
from pyswarm.objects import Cluster, GitSource, Grant, IssuedContext, Secret, User
from pyswarm.specs import SecretSpec
from tests.unit.staged_risks import risks_of

CONTEXTS = (IssuedContext(name="laptop", expires_at=9), IssuedContext(name="expired", expires_at=1))
ANN = User(id="a", name="ann", grants=(Grant(role="operator", stack="shop"),), contexts=CONTEXTS)
OBJECTS = (
    GitSource(id="shop", author_id=ANN.id),
    *(
        Secret(id=stack, spec=SecretSpec(name=f"{stack}_key", labels=stack_labels(stack)))
        for stack in ("shop", "blog")
    ),
)
REMOVE = partial(stage_removal, request=RemoveUserRequest(name="ann"))


def save(**fields):
    return partial(stage_save, request=SaveUserRequest(name="ann", **fields))


def texts_by_code(change, user=ANN):
    risks = risks_of([Cluster(id="c", users=(user,)), *OBJECTS], change, now=5)
    return {risk.code: risk.text for risk in risks}


@pytest.mark.parametrize(
    ("change", "codes"),
    [
        (REMOVE, "credentials-end git-deploys-end secrets-known"),
        (save(renew=True), "credentials-end git-deploys-continue secrets-known"),
        (save(renew=True, guest=True), "credentials-end git-deploys-end secrets-known"),
        (save(grants=(Grant(role="viewer"),)), "git-deploys-end"),
        (save(grants=(Grant(role="admin"),)), ""),
    ],
)
@pytest.mark.parametrize("user", [ANN, replace(ANN, id="b", first_id=ANN.id)], ids=["new", "revoked before"])
def test_each_change_has_its_risks(change, codes, user):
    assert list(texts_by_code(change, user)) == codes.split()


def test_only_valid_contexts_and_readable_secrets_are_listed():
    texts = texts_by_code(REMOVE)
    assert texts["credentials-end"] == "the contexts (laptop) of ann stop working"
    assert texts["secrets-known"] == "rotate what ann was able to read: the secrets shop_key"


def test_an_administrator_knows_every_secret_and_the_join_tokens():
    text = texts_by_code(REMOVE, replace(ANN, grants=(Grant(role="admin"),)))["secrets-known"]
    assert "blog_key, shop_key; the join tokens" in text


def test_a_guest_without_credentials_is_removed_without_a_question():
    assert not texts_by_code(REMOVE, User(id="g", name="ann"))

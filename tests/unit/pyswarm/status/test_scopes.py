"""Every text of every reason is declared as its reader's own, or as one that may name other stacks."""

import ast
from pathlib import Path

import pytest

import manager
import node_agent
import pyswarm
from pyswarm.objects import Reason
from pyswarm.status import scopes, wording
from pyswarm.status.codes import Code
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.risks import RiskCode

NOT_ARGUMENTS = {"cause", "causes", "name", "volume_alias"}
"""The fields that `wording` itself provides or reads for every template."""

# The product treats every text that is not declared as own as shared. These lists record that somebody decided so.
SHARED_ARGUMENTS = {
    Code.ADDRESS_TAKEN: "service",
    Code.ALLOCATION_FAILED: "detail",
    Code.BACKUP_FAILED: "detail",
    Code.COPY_FAILED: "detail",
    Code.DATA_LEFT_IN_VOLUME: "writers",
    Code.DOMAIN_MOVING: "previous service",
    Code.DOMAIN_OPENED: "address",
    Code.FAILOVER_BLOCKED: "detail",
    Code.GUARD_BYPASSED: "address service",
    Code.GUARD_EDITED: "address",
    Code.GUARD_LOWERED: "address",
    Code.LOG_FAILED: "detail",
    Code.MOVE_FAILED: "detail volume",
    Code.PORT_IN_USE: "detail",
    Code.PROXY_FAILED: "detail",
    Code.PRUNE_FAILED: "detail",
    Code.VOLUME_DIVERGED: "partners",
    Code.VOLUME_STARTED_EMPTY: "partners",
    Code.VOLUME_WENT_BACK: "partners",
}
_SHARED = """
    foreign-volume-written database-left-behind run-stopped-by-move other-data-restored member-not-restored
    group-split group-partly-protected failover-extended freeze-slow
"""
_ONLY_FOR_THE_WHOLE_CLUSTER = """
    last-node-drained dependency-stranded service-stranded target-disk-full quorum-needs-node last-image-copy
    node-has-images node-has-data run-may-overlap run-stopped-by-reboot reboot-repeated reboot-pauses-services
    sign-ins-end provider-callback-changes credentials-end git-deploys-end git-deploys-continue secrets-known
    last-admin-leaves
"""
SHARED_WORDINGS = frozenset((_SHARED + _ONLY_FOR_THE_WHOLE_CLUSTER).split())


def declared(code):
    names = f"{scopes.OWN_ARGUMENTS.get(code, '')} {SHARED_ARGUMENTS.get(code, '')}"
    return scopes.GENERAL_ARGUMENTS | set(names.split())


class RecordingFields(wording.Fields):
    def __init__(self, value):
        self.read, self._value = set(), value
        super().__init__(Reason(code=""))

    def __missing__(self, name):
        self.read.add(name)
        return self._value


@pytest.mark.parametrize("value", ["", "1"])
def test_each_field_of_a_text_is_declared(value):
    undeclared = {}
    for code, template in wording.TEXT.items():
        fields = RecordingFields(value)
        template.format_map(fields) if isinstance(template, str) else template(fields)
        undeclared[code] = fields.read - NOT_ARGUMENTS - declared(code)
    assert {code: names for code, names in undeclared.items() if names} == {}


def list_given_arguments():
    """Yield the code and the name of each argument that the source passes. Programs read some that no text shows."""
    for package in manager, node_agent, pyswarm:
        for path in Path(package.__file__).parent.rglob("*.py"):
            source = path.read_text()
            for call in ast.walk(ast.parse(source if "Code." in source else "")):
                match call:
                    case ast.Call(args=[ast.Attribute(value=ast.Name(id="Code"), attr=code), *_]):
                        yield from ((Code[code], keyword.arg) for keyword in call.keywords if keyword.arg)


def test_each_given_argument_is_declared():
    given = set(list_given_arguments())
    assert (Code.PORT_IN_USE, "program") in given
    assert {(code, name) for code, name in given if name not in declared(code)} == set()


def test_each_risk_and_note_has_one_scope():
    assert {*RiskCode, *NoteCode} == scopes.OWN_WORDINGS ^ SHARED_WORDINGS

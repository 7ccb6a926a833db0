"""nftables changes contain only the differences, in an order that nftables accepts."""

import pytest

from node_agent.network import nft
from node_agent.network.plan.rules import Ruleset
from tests.unit.node_agent.network.sample_tables import NODE

A = Ruleset(
    chains={"one": ("dnat to 10.0.0.1",), "two": ("dnat to 10.0.0.2",)},
    elements={"vips": {"x": "goto one", "y": "goto two"}, "same": {"k": ""}},
)


def test_an_unchanged_ruleset_gives_no_commands() -> None:
    assert nft.change("ip t", A, A) == ""
    assert nft.change("ip t", Ruleset(), Ruleset(elements={"vips": {}})) == ""


def test_first_load_makes_chains_before_elements() -> None:
    assert nft.change("ip t", Ruleset(), A).splitlines() == [
        "add chain ip t one",
        "add rule ip t one dnat to 10.0.0.1",
        "add chain ip t two",
        "add rule ip t two dnat to 10.0.0.2",
        "add element ip t same { k }",
        "add element ip t vips { x : goto one, y : goto two }",
    ]


def test_a_changed_chain_is_rewritten_in_place() -> None:
    changed = Ruleset(chains={**A.chains, "one": ("dnat to 10.0.0.9",)}, elements=A.elements)
    assert nft.change("ip t", A, changed).splitlines() == [
        "flush chain ip t one",
        "add rule ip t one dnat to 10.0.0.9",
    ]


def test_a_chain_is_deleted_after_the_elements_that_refer_to_it() -> None:
    left = Ruleset(chains={"two": A.chains["two"]}, elements={"vips": {"y": "goto two"}, "same": {"k": ""}})
    assert nft.change("ip t", A, left).splitlines() == [
        "delete element ip t vips { x : goto one }",
        "delete chain ip t one",
    ]


def test_a_changed_element_is_deleted_and_added_again() -> None:
    changed = Ruleset(
        chains=A.chains, elements={"vips": {"x": "goto two", "y": "goto two"}, "same": {"k": ""}}
    )
    assert nft.change("ip t", A, changed).splitlines() == [
        "delete element ip t vips { x : goto one }",
        "add element ip t vips { x : goto two }",
    ]


def test_replacing_a_table_is_one_transaction() -> None:
    text = nft.replace("ip t", "table ip t {\n}\n", A)
    assert text.startswith("table ip t\ndelete table ip t\ntable ip t {")
    assert text.endswith("goto two }\n")


@pytest.mark.parametrize(
    "text",
    [
        nft.fabric_base(NODE),
        nft.host_base("pyswarm_x", "x-up", "169.254.1.1"),
    ],
)
def test_the_base_tables_have_balanced_braces(text: str) -> None:
    assert text.count("{") == text.count("}")

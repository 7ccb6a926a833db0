"""A service has exactly one handler for each of its methods."""

import pytest

from pyswarm.api import Empty, RenewRequest, methods
from pyswarm.errors import Conflict
from pyswarm.transport.handlers import Handlers, bind
from pyswarm.transport.rpc import Peer


async def echo(request, peer):
    return request


@pytest.mark.parametrize(
    ("bound", "problem"),
    [
        ([methods.ISSUE], "no handler is bound to CA.GetRootCA, CA.Renew"),
        ([*methods.of_service("CA"), methods.RENEW], "CA.Renew is bound twice"),
        ([*methods.of_service("CA"), methods.INFO], "Control.Info .* is not a method of CA"),
    ],
)
def test_a_wrong_table_is_refused(bound, problem):
    with pytest.raises(ValueError, match=problem):
        Handlers("CA", *(bind(method, echo) for method in bound))


async def test_a_partial_service_refuses_its_other_methods():
    ca = Handlers("CA", bind(methods.GET_ROOT_CA, echo), refusal=lambda: Conflict("not here"))
    assert await ca.unary(methods.GET_ROOT_CA, Empty(), Peer("admin")) == Empty()
    with pytest.raises(Conflict, match="not here"):
        await ca.unary(methods.RENEW, RenewRequest(csr=""), Peer("admin"))

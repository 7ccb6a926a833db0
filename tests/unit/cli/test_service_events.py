"""The attributes of a service's events, as the history keeps them."""

from cli.commands.events import event_attributes
from pyswarm.api import EventMessage, ObjectBox
from pyswarm.objects import AutoscaleStatus, Service
from pyswarm.objects.abridged import abridged
from pyswarm.specs import Autoscale, ServiceSpec


def test_an_event_has_the_autoscalers_replica_count():
    spec = ServiceSpec(name="web", autoscale=Autoscale(min=1, max=6))
    web = Service(id="s", spec=spec, autoscale_status=AutoscaleStatus(desired=3))
    event = EventMessage(action="update", object=ObjectBox(service=abridged(web)))
    assert event_attributes(event)["replicas"] == "3"

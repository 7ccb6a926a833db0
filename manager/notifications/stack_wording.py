"""Words a problem for a channel that follows only some stacks. Does no I/O."""

from collections.abc import Callable, Mapping

from manager.auth.readers import Reader
from manager.core.state import State, View
from manager.notifications.alarms.alarm import Alarm
from pyswarm.objects import Notice, Service, Task, Volume
from pyswarm.plumbing.clock import RandomIds


class StackWording:
    """Finds the alarms again in the cluster as the stacks' viewers see it. It keeps them, so it serves one scan."""

    def __init__(self, find_alarms: Callable[[View], Mapping[str, Alarm]]) -> None:
        self._find_alarms = find_alarms
        self._alarms: dict[tuple[str, ...], Mapping[str, Alarm]] = {}

    def body_for(self, stacks: tuple[str, ...], key: str, notice: Notice, view: View) -> str:
        """Return the body of an alarm's notice for the channels with this filter."""
        if not stacks:
            return notice.body
        if stacks not in self._alarms:
            self._alarms[stacks] = self._find_alarms(_restrict(Reader.of_stacks(view, stacks)))
        alarm = self._alarms[stacks].get(key, Alarm(key))
        notices = filter(None, (alarm.notice, *alarm.other_stacks))
        # Without the other stacks' objects, the problem may not show at all.
        return next((own.body for own in notices if own.stack == notice.stack), "See `pyswarm status`.")


def _restrict(reader: Reader) -> View:
    objects = reader.view.objects()
    shown = (obj for obj in objects if not isinstance(obj, Service | Task | Volume) or reader.sees(obj))
    state = State(RandomIds())
    state.load(list(map(reader.render, shown)), 0)
    return state.view

"""The methods whose writes `CheckRisks` can describe as a plan. A release has a dry run of its own."""

from collections.abc import Mapping

from pyswarm.api import methods

PLANNED_METHODS: Mapping[type, methods.AnyMethod] = {
    method.request: method
    for method in (
        methods.CREATE,
        methods.UPDATE,
        methods.REMOVE,
        methods.REMOVE_STACK,
        methods.CHANGE_VARIABLES,
        methods.REBOOT_NODES,
        methods.SAVE_USER,
        methods.REMOVE_USER,
        methods.COMMAND,
        methods.REMOVE_CHANNEL,
        methods.CHANGE_GIT,
        methods.RENEW_CERTIFICATE,
        methods.CANCEL_RELEASE,
        methods.JOIN_TOKENS,
    )
}
"""By the type of their request."""

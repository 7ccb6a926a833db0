"""Notifications (alerting).

`problems` and `deploys` compose the messages, `watcher` queues them in each channel's `outbox`, and `delivery` runs the
child process `send`, which passes them to Apprise."""

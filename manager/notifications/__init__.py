"""Notifications. `problems` and `deploys` decide what to say, `watcher` stores it in each channel's `outbox`, and
`delivery` has the child process `send` pass it to Apprise."""

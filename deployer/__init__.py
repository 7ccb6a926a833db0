"""The deploy library: loads a Compose project, then plans, builds, submits and waits for it.

Start reading at `deployer.deployment`. The command line, the web UI, deploys from git and migrations all use it."""

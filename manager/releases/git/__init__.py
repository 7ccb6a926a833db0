"""Deploys from git (GitOps).

`follower` polls each stack's repository, `remote` runs git, `sources` updates the stored `GitSource`, and `builds`
sandboxes the image builds. A child process, `deployer.git_job`, loads, builds and deploys each commit."""

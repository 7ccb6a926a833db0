"""Deploys from git (GitOps).

`remote` runs git, `follower` decides when to check a repository and deploy, and `sources` updates a stack's
`GitSource`. A child process, `cli.releases.git_job`, loads, builds and deploys each commit."""

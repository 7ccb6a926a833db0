"""Deploys from git. `remote` runs the git program, `follower` decides when, and `sources` has the changes to a stack's
`GitSource`. Loading, building and deploying a commit is the work of a child process, `cli.releases.git_job`."""

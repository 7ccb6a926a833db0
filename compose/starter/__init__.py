"""Writes a Dockerfile, a Compose file and a `.dockerignore` for an app that has only its code.

`runtimes/` has the knowledge about each kind of project, as rows. `survey` matches them against a project, and
`rendering` fills `templates/` with the result."""

"""Makes a project's relative bind mounts work on nodes that do not have its files (ADR 0170).

A relative bind is identified by its stack and its project path, such as `./data`. `declared` finds the binds, `content`
and `nodes` look at what is there, `decisions` chooses what each becomes, and `mounts` rewrites the specs.
`project_files` runs those steps for a deploy."""

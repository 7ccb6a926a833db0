"""What managers, agents and clients must decide alike, with a package for each subject. Does no I/O.

A subject's validation, decisions, risks and descriptions lie together. `validate` checks whole specs."""

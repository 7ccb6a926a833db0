"""The work of `pyswarm compose`: a snapshot of a project, a plan made from it, and the steps that carry it out."""

"""A whole cluster in one process, in virtual time, with faults generated from a seed."""

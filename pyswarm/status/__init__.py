"""Why an object is in its state: the reason codes, how they are stored, and their wording. Does no I/O."""

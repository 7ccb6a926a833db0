"""Previews: `inputs` has their variables and hosts, `conversion` turns specs into those that a preview may have, and
`local_values` finds what one would get from this machine."""

"""Previews: `inputs` has their variables and hosts, and `conversion` turns specs into those that a preview may have."""

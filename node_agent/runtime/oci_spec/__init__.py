"""Converts a task to an OCI runtime configuration (config.json). Does no I/O.

`config.build` gives a container the same defaults as Docker, so that images behave the same: devices, mounts, masked
and read-only paths, capabilities and device rules. Fields follow the OCI runtime specification 1.0.2.

An option that the machine does not support raises `Invalid` if the container would differ from what was requested. The
exception is an option for which Docker only prints a warning: it adds a warning to `Bundle.warnings` instead.
"""

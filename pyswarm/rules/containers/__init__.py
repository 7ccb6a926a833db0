"""A container's settings: capabilities, devices, mount and log options, signals and templates."""

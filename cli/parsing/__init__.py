"""Parsers for command-line values and the flags of `service create` and `service update`."""

"""Client-side helpers for sending commands to nodes' agents, running terminal sessions and watching for changes."""

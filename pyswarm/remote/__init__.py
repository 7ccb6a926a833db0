"""Client-side helpers for node commands, terminal sessions and change notifications."""

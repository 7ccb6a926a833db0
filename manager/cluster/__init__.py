"""The cluster as a whole: its summary, settings, join tokens and unlock key."""

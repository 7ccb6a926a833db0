"""The layers that build steps make: their cache on the disk, and their overlay mounts."""

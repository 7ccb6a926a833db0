"""The manager, with a package for each subject. `leader` assembles them, and `core` is what they all build on."""

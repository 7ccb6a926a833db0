"""Turns a Dockerfile into the stages and steps of a build, by the rules of BuildKit. Does no I/O."""

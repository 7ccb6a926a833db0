"""Turns the result of a build into an image, and exchanges the results of steps with registries."""

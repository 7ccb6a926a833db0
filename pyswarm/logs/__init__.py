"""Code for streaming container logs: batching lines, formatting them for display, and resuming an interrupted stream
without repeating lines."""

"""Streams of container logs: batches of lines, time ranges, and the position at which a broken stream resumes."""

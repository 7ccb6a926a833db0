"""HTTP plumbing: request parsing, hijacked streams, JSON lists and API versions."""

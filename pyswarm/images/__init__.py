"""Image references, registry access and Dockerfile parsing, shared by clients and nodes."""

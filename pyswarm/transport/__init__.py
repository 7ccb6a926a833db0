"""Connections: gRPC's codec, stubs, servers and event streams, the local socket, certificates, and the HTTP proxy."""

"""The gRPC transport: the protobuf codec, stubs and servers, the local socket, and certificates."""

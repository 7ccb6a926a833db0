"""The parts of BuildKit's gRPC API that `docker build` with the buildx plugin needs, backed by the nodes' own
builds."""

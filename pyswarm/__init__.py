"""The code that all of pyswarm shares: specs, objects, errors, the gRPC API and its client.

`pyswarm.public` lists the public Python API."""

__version__ = "0.11.0"

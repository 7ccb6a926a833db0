"""The code that all of pyswarm shares: specs, objects, errors, the gRPC API and its client.

`pyswarm.public` lists the public Python API."""

from pyswarm import moved

__version__ = "0.10.0"

moved.install()

"""What all rooms share: specs, objects, errors, the contract on the wire, keys, the client."""

from pyswarm import moved

__version__ = "0.3.0"

moved.install()

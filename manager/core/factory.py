"""Creates networks, volumes, secrets and configs, and holds the cipher for confidential data in the store."""

from collections.abc import Callable
from dataclasses import replace

from manager.core.free_names import check_free
from manager.core.planner import Transaction
from manager.core.state import View
from pyswarm.objects import (
    Config,
    Network,
    Secret,
    Volume,
)
from pyswarm.rules import validate
from pyswarm.specs import (
    ConfigSpec,
    NetworkSpec,
    SecretSpec,
    VolumeSpec,
)

CheckNetwork = Callable[[View, NetworkSpec], None]
"""Raises an error unless the network's subnets are free (`manager.networks.allocator`)."""


class ObjectFactory:
    """Creates networks, volumes, secrets and configs, using the manager's callbacks to check subnets and encrypt
    payloads."""

    def __init__(
        self, check_network: CheckNetwork, seal: Callable[[bytes], bytes], unseal: Callable[[bytes], bytes]
    ) -> None:
        self._check_network = check_network
        self.seal = seal
        self.unseal = unseal

    def network(self, tx: Transaction, spec: NetworkSpec, id: str = "") -> Network:
        validate.network(spec)
        check_free(tx.view, Network, spec.name)
        self._check_network(tx.view, spec)
        network = Network(id=id or tx.view.new_id(), spec=spec)
        tx.put(network)
        return network

    def volume(self, tx: Transaction, spec: VolumeSpec, id: str = "") -> Volume:
        validate.volume(spec)
        check_free(tx.view, Volume, spec.name)
        volume = Volume(id=id or tx.view.new_id(), spec=spec)
        tx.put(volume)
        return volume

    def secret(self, tx: Transaction, spec: SecretSpec, id: str = "") -> Secret:
        validate.secret(spec)
        check_free(tx.view, Secret, spec.name)
        secret = Secret(id=id or tx.view.new_id(), spec=replace(spec, data=self.seal(spec.data)))
        tx.put(secret)
        return secret

    def config(self, tx: Transaction, spec: ConfigSpec, id: str = "") -> Config:
        validate.config(spec)
        check_free(tx.view, Config, spec.name)
        config = Config(id=id or tx.view.new_id(), spec=spec)
        tx.put(config)
        return config

    def content(self, obj: Secret | Config) -> bytes:
        """Return the decrypted content of a secret or config."""
        return self.unseal(obj.spec.data) if isinstance(obj, Secret) else obj.spec.data

"""One adapter for each tested provider, and one for all others (ADR 0123)."""

from collections.abc import Mapping

from manager.domains.dns_records.process.adapters.base import Adapter
from manager.domains.dns_records.process.adapters.cloudflare import Cloudflare
from manager.domains.dns_records.process.adapters.ddns import Ddns
from manager.domains.dns_records.process.adapters.desec import Desec
from manager.domains.dns_records.process.adapters.digitalocean import DigitalOcean
from manager.domains.dns_records.process.adapters.gandi import Gandi, uses_rpc
from manager.domains.dns_records.process.adapters.hetzner import Hetzner
from manager.domains.dns_records.process.adapters.porkbun import Porkbun
from manager.domains.dns_records.process.adapters.powerdns import PowerDns
from manager.domains.dns_records.process.adapters.route53 import Route53
from manager.domains.dns_records.process.adapters.untested import Untested

ADAPTERS: Mapping[str, type[Adapter]] = {
    "cloudflare": Cloudflare,
    "ddns": Ddns,
    "desec": Desec,
    "digitalocean": DigitalOcean,
    "gandi": Gandi,
    "hetzner": Hetzner,
    "porkbun": Porkbun,
    "powerdns": PowerDns,
    "route53": Route53,
}


def choose(name: str, options: Mapping[str, object]) -> type[Adapter]:
    return Untested if name == "gandi" and uses_rpc(options) else ADAPTERS.get(name, Untested)


def log_in(name: str, options: Mapping[str, object], zone: str, ttl: int) -> Adapter:
    adapter = choose(name, options)(name, options, zone, ttl)
    adapter.log_in()
    return adapter

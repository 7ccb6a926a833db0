"""Obtains and renews the TLS certificates for the domains at which the nodes' reverse proxies serve services.

A certificate comes from an ACME CA such as Let's Encrypt, from the cluster's own CA, or from a user's secret. An
*order* is one attempt to obtain it. `manager.domains.routing.certificate_sources` decides which hosts need a
certificate, and `reconciler` opens an order when one is due.

These modules do no I/O:
- `schedule` computes renewal times and the back-off after failures.
- `served` selects the certificates and challenges for the proxies.
- `status` computes the status that users see.

`worker` runs on the leader and carries out the open orders. It uses `pem` for the cluster CA and for secrets, and
`acme_order`, `challenges` and `acme_client` for an ACME CA."""

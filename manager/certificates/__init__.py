"""Certificates for the cluster's domains.

Without I/O: `sources` (which hosts need one, and from where), `schedule` (renewal times and back-off), `reconciler`
(opens an order when one is due), `served` (what the proxies get) and `status` (what users see).

With I/O, on the leader: `worker` carries out the open orders, through `pem` for the cluster CA and for secrets, and
through `acme_order`, `challenges` and `acme_client` for an ACME CA."""

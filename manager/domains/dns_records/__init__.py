"""Keeps the DNS records of the cluster's domains at a DNS provider (ADR 0122).

`reconciler` plans the records. These modules do no I/O:
- `zone` is a zone's listing, with the ownership records.
- `steps` compares one name with its zone, and chooses the next changes.
- `pacing` decides when the provider is called.
- `status` computes what users see.
- `withdrawals` takes a leaving node out of the records.

`worker` runs on the leader, and writes the records through `sync`. `probes` tests the nodes' addresses, `challenges`
publishes DNS-01 records, and `access_check` tries a provider before it is connected. They all call the provider through
`provider`, which runs `process`. After writing, `neighbours` checks that all other records are intact."""

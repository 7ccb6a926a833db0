"""The process that calls the DNS provider with dns-lexicon. Only it imports that library and dnspython.

`__main__` is the protocol, `catalog` configures lexicon's providers, `adapters` wraps them, `errors` describes their
failures, and `name_servers` queries a zone's name servers."""

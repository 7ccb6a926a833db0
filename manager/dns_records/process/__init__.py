"""The process that calls the DNS provider with dns-lexicon. Only it imports that library and dnspython.

`__main__` is the protocol, `adapters` wraps lexicon's providers, and `name_servers` queries a zone's name servers."""

"""The process that calls the DNS provider. Only it imports dns-lexicon and boto3.

`__main__` is the protocol, `catalog` knows the providers and their options, `adapters` calls them, `errors` describes
their failures, `retry_after` holds requests back, and `name_servers` queries a zone's name servers. The
certificate worker also uses that module, for a name that does not resolve."""

"""Domains: their syntax, guards, certificates and DNS records."""

"""Domains: their routes, guards, certificates and DNS records."""

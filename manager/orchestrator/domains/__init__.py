"""Keeps the domains' routes, certificates and DNS records in step with the services."""

"""Simulates clusters and a person who share a DNS zone, and checks every call to the provider."""

"""Secrets: which fields hold values, and how they are kept from readers."""

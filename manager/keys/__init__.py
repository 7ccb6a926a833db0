"""The cluster's keys: the root CA and trust, encryption of the store, and autolock."""

"""Has Redis, Valkey and KeyDB write their data to their files before a snapshot."""

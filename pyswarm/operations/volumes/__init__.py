"""What clients do with volumes: list their copies, remove them, and replace their data."""

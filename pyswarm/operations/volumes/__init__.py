"""What clients do with volumes: list their copies, delete them, use the trash, and replace their data."""

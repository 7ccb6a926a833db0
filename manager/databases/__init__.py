"""What a database's files need beyond a volume's care: fitting versions and passwords, and refills with new data."""

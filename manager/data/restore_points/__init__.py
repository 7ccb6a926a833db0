"""Records the states that data can return to, and deletes them when they end."""

"""Records the states that a stack can return to, and deletes them when their data is gone."""

"""Authentication and role-based access control (RBAC), for the API and for workers that act on a user's behalf."""

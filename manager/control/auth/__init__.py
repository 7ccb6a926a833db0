"""Authentication and role-based access control (RBAC) for the control API."""

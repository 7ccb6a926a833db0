"""The status of tasks, services and volumes, computed the same way for every client and the managers."""

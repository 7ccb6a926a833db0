"""The automatic backups of the cluster's state: on each manager's disk, and at a backup destination."""

"""The control API, through which clients read and change the cluster. The leader validates and handles its requests."""

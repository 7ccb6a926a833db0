"""The workers that back up and verify the cluster's state, volumes and images."""

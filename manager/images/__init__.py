"""Images: their digests and credentials, their transfer between nodes, and which ones releases keep."""

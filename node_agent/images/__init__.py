"""The node's image store, managed with buildah. The agent uses it through `buildah.Images`."""

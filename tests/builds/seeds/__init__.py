"""Random builds and rebuilds, compared with a real BuildKit (`make test-build-seeds`)."""

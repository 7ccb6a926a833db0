"""The commands for standalone containers, which `engine_api.containers` implements."""

"""The Engine API's container routes: inspection, lifecycle, files and exec."""

"""The routes of the web UI's API, one module for each subject."""

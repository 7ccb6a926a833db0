"""Replaces the pyswarm that is installed on this machine with another version, and rolls that back if necessary.

The installer cannot depend on the installation that it replaces. So it uses only the standard library, and
`standalone` bundles it into one file. It calls the version that it has installed only through `__main__`.
"""

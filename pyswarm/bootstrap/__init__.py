"""Builds a version directory: pyswarm with its own Python and its pinned libraries.

A new server has only its distribution's Python, and runs this package straight from pyswarm's wheel. So the package
must work on Debian 12's Python 3.11, and imports only the standard library and py-rattler, which it downloads itself.
"""

"""Replaces the pyswarm that is installed on this machine with another version, and rolls that back if necessary.

The installer cannot depend on the installation that it replaces. So this package uses only the standard
library, and `standalone` bundles it into one file that also runs on nodes of earlier versions.
"""

from __future__ import annotations

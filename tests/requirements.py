"""Skips a test if this machine lacks a privilege or program that the test needs. In CI, the test fails instead."""

import functools
import os
import shutil

import pytest

from node_admin.privileges import check_privileges
from pyswarm.errors import Invalid

_CORE_PROGRAMS = ("etcd", "runc", "conmon", "buildah", "nft", "haproxy", "busybox", "curl")


def check_requirements(item: pytest.Item) -> None:
    if reason := _unmet_requirement(item):
        if os.environ.get("CI") == "true":
            pytest.fail(f"CI=true does not allow this skip: {reason}", pytrace=False)
        pytest.skip(reason)


def _unmet_requirement(item: pytest.Item) -> str:
    if item.get_closest_marker("root") and _missing_privilege():
        return f"real containers and clusters were not tested: {_missing_privilege()}"
    programs = [program for marker in item.iter_markers("needs") for program in marker.args]
    if item.get_closest_marker("core"):
        programs += _CORE_PROGRAMS
    missing = [program for program in programs if shutil.which(program) is None]
    return f"not installed: {', '.join(missing)}" if missing else ""


@functools.cache
def _missing_privilege() -> str:
    try:
        check_privileges()
    except Invalid as error:
        return str(error)
    return ""

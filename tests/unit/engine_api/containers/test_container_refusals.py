"""Invalid container settings are refused with Docker's messages."""

from typing import Any

import pytest

from engine_api.containers.validation import check, warnings
from pyswarm.errors import Invalid

MIB = 1 << 20


@pytest.mark.parametrize(
    ("config", "host", "reason"),
    [
        ({"WorkingDir": "x"}, {}, "needs to be an absolute path"),
        ({"Healthcheck": {"Interval": 5}}, {}, "Interval in Healthcheck cannot be less than 1ms"),
        ({"Healthcheck": {"Retries": -1}}, {}, "Retries in Healthcheck cannot be negative"),
        (
            {},
            {"AutoRemove": True, "RestartPolicy": {"Name": "always"}},
            "'AutoRemove' container with restart",
        ),
        ({}, {"Memory": 1024}, "Minimum memory limit allowed is 6MB"),
        ({}, {"Memory": 64 * MIB, "MemorySwap": 32 * MIB}, "Minimum memoryswap limit"),
        ({}, {"MemorySwap": 32 * MIB}, "always set the Memory limit"),
        ({}, {"Memory": 8 * MIB, "MemoryReservation": 16 * MIB}, "less than memory reservation"),
        ({}, {"MemorySwappiness": 101}, "range is 0-100"),
        ({}, {"NanoCpus": 10**9, "CpuQuota": 50_000}, "Nano CPUs and CPU Quota"),
        ({}, {"CpuPeriod": 10}, "CPU cfs period"),
        ({}, {"BlkioWeight": 5}, "blkio weight"),
        ({}, {"OomScoreAdj": 2000}, "oom score adj"),
        (
            {},
            {"Mounts": [{"Type": "bind", "Source": "/a", "Target": "/b", "VolumeOptions": {}}]},
            "VolumeOptions must not be specified",
        ),
    ],
)
def test_invalid_settings_are_refused(config: Any, host: Any, reason: str) -> None:
    with pytest.raises(Invalid) as caught:
        check(config, host)
    assert reason in str(caught.value)


def test_valid_settings_are_accepted_with_dockers_warnings() -> None:
    host = {"Memory": 64 * MIB, "MemorySwap": -1, "MemorySwappiness": -1, "RestartPolicy": {"Name": "no"}}
    mounts = [
        {"Type": "bind", "Source": "/a", "Target": "/b", "BindOptions": {}},
        {"Type": "volume", "Target": "/c"},
    ]
    check({"WorkingDir": "/x"}, {**host, "AutoRemove": True, "Mounts": mounts})
    assert "discarded" in warnings({"NetworkMode": "host", "PortBindings": {"80/tcp": [{}]}})[0]

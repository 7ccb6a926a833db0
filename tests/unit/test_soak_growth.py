"""The soak tells a leak from a cache that fills and from garbage that is collected late."""

import pytest

from tests.chaos.soak.growth import DISK, Sample, trends


@pytest.mark.parametrize(
    ("name", "sizes", "is_level", "per_thousand"),
    [
        (DISK, (80, 160, 240, 320, 400, 480), False, 800),
        (DISK, (80, 160, 240, 320, 240, 400), True, 0),
        ("agent", (20, 40, 60, 60, 61, 61), True, 5),
        ("agent", (60, 66, 72, 78, 84, 90), False, 60),
    ],
)
def test_trends(name: str, sizes: tuple[int, ...], is_level: bool, per_thousand: int) -> None:
    (trend,) = trends([Sample(100 * number, {name: size}) for number, size in enumerate(sizes)])
    assert (trend.is_level(), trend.per_thousand) == (is_level, per_thousand)

"""Converting a container's configuration to Dockerfile instructions."""

import pytest

from engine_api.containers.commit import instructions
from pyswarm.errors import Invalid


def test_only_settings_that_differ_from_the_image_become_instructions() -> None:
    image = {"Cmd": ["sh"], "Env": ["PATH=/bin"], "Labels": {"a": "b"}, "WorkingDir": "/x"}
    assert instructions(image, image) == []
    config = {
        **image,
        "Entrypoint": ["run"],
        "Env": ["PATH=/bin", 'A=$1 "\\'],
        "Labels": {"a": "b", "c": "d"},
        "User": "app",
    }
    assert instructions(config, image) == [
        'ENTRYPOINT ["run"]',
        'CMD ["sh"]',
        'ENV A="\\$1 \\"\\\\"',
        'LABEL "c"="d"',
        "USER app",
    ], "ENTRYPOINT resets CMD, so CMD is repeated"
    with pytest.raises(Invalid, match="line breaks"):
        instructions({"Env": ["A=1\n2"]}, {})

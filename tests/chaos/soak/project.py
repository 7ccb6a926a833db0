"""The soak's project: PostgreSQL, two scheduled jobs, and a site whose every release has a new, large layer."""

import hashlib
import json
import random
from pathlib import Path

from tests.chaos.storm import stack

LAYER_MIB = 80
SITE_PORT = 8080
_DOCKERFILE = """FROM storm
COPY payload /payload
CMD ["httpd", "-f", "-p", "80", "-h", "/www"]
"""
_CHECKSUM_PAGE = '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\nmd5sum < /payload | cut -c -32\n'


def create(directory: Path) -> None:
    """Write the project. The site's only page is a project file that returns the checksum of the image's payload."""
    (directory / "site").mkdir(parents=True)
    (directory / "site/Dockerfile").write_text(_DOCKERFILE)
    (directory / "pages").mkdir()
    (directory / "pages/checksum").write_text(_CHECKSUM_PAGE)
    (directory / "pages/checksum").chmod(0o755)
    deploy = {"restart_policy": {"delay": "1s"}, "update_config": {"monitor": "200ms"}}
    database = json.loads(stack.compose_file(directory, version=1))["services"]["pg"]
    services = {
        "pg": database | {"deploy": deploy | {"resources": {"reservations": {"memory": "200M"}}}},
        "site": {
            "build": "site",
            "init": True,
            "ports": [f"{SITE_PORT}:80"],
            "volumes": ["./pages:/www/cgi-bin:ro"],
            "deploy": deploy,
        },
        "job": {
            "image": "storm",
            "command": ["sh", "-c", "date | tee -a /runs/log"],
            "restart": "no",
            "volumes": ["runs:/runs"],
            "x-pyswarm": {"schedule": "@every 1s"},
        },
        "noisy": {
            "image": "storm",
            "command": ["sh", "-c", "yes $$(printf %01000d 0) | head -n 8000"],
            "restart": "no",
            "x-pyswarm": {"schedule": "@every 3s"},
        },
    }
    volumes = dict.fromkeys(("pgdata", "pgwal", "runs"))
    (directory / "compose.yml").write_text(json.dumps({"services": services, "volumes": volumes}))


def edit(directory: Path, rng: random.Random) -> str:
    """Replace the site's payload, and return its checksum."""
    payload = rng.randbytes(LAYER_MIB * 2**20)
    (directory / "site/payload").write_bytes(payload)
    return hashlib.md5(payload).hexdigest()

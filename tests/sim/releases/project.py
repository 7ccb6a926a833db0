"""The application that users release: `web` is built from source, and `api` comes from a registry.

An image's digest encodes a readable name, such as `good7-staging`. Its first word decides how its containers behave.
"""

import json
from dataclasses import dataclass
from pathlib import Path

STACKS = ("production", "staging")
SERVICES = ("web", "api")
POLL_SECONDS = 12


def digest_of(name: str) -> str:
    return "sha256:" + name.encode().ljust(32).hex()


def image_name(reference: str) -> str:
    return bytes.fromhex(reference.partition("@sha256:")[2]).decode().strip()


def crashes(name: str) -> bool:
    return name.startswith("crash")


@dataclass(frozen=True, slots=True)
class Project:
    """One state of the source tree. Both stacks build it under the same image name, with different arguments."""

    code: str = "good0"
    """The source of `web`: good, slow (to start), crash or unbuildable, and a number."""
    build_seconds: float = 1.0
    config: str = "config0"
    migration: str = ""
    """The `pre_deploy` command of `web`, if any: pass, fail or hang."""
    api_tag: str = "latest"
    """`latest`, which `auto_update` follows, or the name of an image."""
    replicas: int = 1

    def write(self, directory: Path) -> None:
        arguments = {"CODE": self.code, "STAGE": "${STAGE}", "SECONDS": str(self.build_seconds)}
        web = {
            "image": "web",
            "build": {"context": "https://git.invalid/web.git", "args": arguments},
            "environment": {"STAGE": "${STAGE}"},
            "configs": ["settings"],
            "deploy": {"replicas": self.replicas},
            "x-pyswarm": {"pre_deploy": [self.migration]} if self.migration else {},
        }
        api = {
            "image": f"registry.invalid/api:{self.api_tag}",
            "x-pyswarm": {"auto_update": {"every": f"{POLL_SECONDS}s"}} if self.api_tag == "latest" else {},
        }
        compose = {"services": {"web": web, "api": api}, "configs": {"settings": {"file": "settings.txt"}}}
        directory.mkdir(exist_ok=True)
        (directory / "compose.yml").write_text(json.dumps(compose))
        (directory / "settings.txt").write_text(self.config)

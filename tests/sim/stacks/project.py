"""The team's application, as a Compose file that depends on the features that are turned on.

An image's tag, such as `good7`, is its version. Its first word decides how its containers behave (see `node.py`)."""

import json
from dataclasses import dataclass, field
from pathlib import Path

STACK, STAGING = "app", "staging"
DATA, LOG = "/data", "/log"
"""The database writes each row to both paths. Its image declares `DATA` as a volume."""
UPLOADS = "/uploads"
JOB_PERIOD = 120.0
JOB_TIMEOUT = 100.0
FAILOVER = 60.0
POLL = 30.0
AUTOSCALE = range(1, 6)
"""The replicas of an autoscaled `web`. Only three fit."""
PREVIEW_PREFIX = f"{STACK}--"
PREVIEW_LIFE, PREVIEW_LIMIT = 400.0, 2

FIXED_FEATURES = ("Swarm's rules", "git", "operator", "cluster backups")
"""They hold for a whole history."""
FILE_FEATURES = (
    *(
        "named volume",
        "second volume",
        "copies",
        "failover",
        "own backups",
        "per-slot volumes",
        "volumes_from",
    ),
    *("schedule", "nightly", "job limits", "job", "global"),
    *(
        "autoscale",
        "canary",
        "pre_deploy",
        "depends_on",
        "build",
        "auto_update",
        "rebalance",
        "shipped files",
    ),
)
"""A deploy may turn them on and off."""
VARIABLE_FEATURES = (
    "generated value",
    "encrypted env file",
    "large volumes",
    "rare copies",
    "volumes_move_after",
    "quiet site",
)
"""They hold for a whole history too, and do not affect which steps a seed chooses."""
RARE_FEATURES = ("disposable volumes",)
"""Only a few of the histories for data have them, because they leave little data to check."""
RECOVERY_FEATURES = ("known database", "uploads")
"""The nodes recognize the database, so new images get checkpoints. Another service keeps a file for each row."""
FEATURES = (
    *FIXED_FEATURES,
    *FILE_FEATURES,
    *VARIABLE_FEATURES,
    *RARE_FEATURES,
    *RECOVERY_FEATURES,
    "previews",
)
"""With `previews`, some of a history's steps give way to those of `previews.py`."""


def image(role: str, version: str) -> str:
    return f"registry.invalid/{role}:{version}"


@dataclass(frozen=True, slots=True)
class Project:
    features: frozenset[str]
    web: str = "good0"
    replicas: int = 2
    db: str = "good0"
    db_name: str = "db"
    db_node: str | None = None
    """The node to which a constraint pins the database."""
    log_volume: str = "log"
    job: str = "good0"
    job_replicas: int = 1
    concurrency: str = "forbid"
    migration: str = "pass"
    scrub: str = "pass"
    encrypted_env: str = ""
    rows_volume: dict = field(default_factory=dict)
    """More keys of the volume `rows`."""
    domains: tuple[dict, ...] = ()
    panel: str = "good0"
    panel_domains: tuple[dict, ...] = ()
    """With these, a second service shares the host of `web`."""
    panel_ports: tuple[str, ...] = ()

    def write(self, directory: Path) -> None:
        (directory / "site").mkdir(exist_ok=True, parents=True)
        (directory / "site/index.html").write_text(self.web)
        (directory / "web.env").write_text(self.encrypted_env)
        (directory / "compose.yml").write_text(json.dumps(self.compose()))

    def compose(self) -> dict:
        services = {"web": self._web(), self.db_name: self._db()}
        if self.features & {"schedule", "nightly"}:
            services["report"] = self._report()
        if self.panel_domains:
            settings = {"domains": self.panel_domains, "progress_deadline": "60s", "restart_max_delay": "30s"}
            services["panel"] = {
                "image": image("api", self.panel),
                "restart": "always",
                "ports": self.panel_ports,
                "x-pyswarm": settings,
            }
        seed = {"deploy": {"mode": "replicated-job", "replicas": 2}, "x-pyswarm": {"max_concurrent": 1}}
        services |= self._with("job", seed={"image": image("job", "good0"), **seed})
        services |= self._with(
            "global", probe={"image": image("probe", "good0"), "deploy": {"mode": "global"}}
        )
        reader = {
            "image": image("dump", "good0"),
            "restart": "always",
            "volumes_from": [f"{self.db_name}:ro"],
            "x-pyswarm": {"progress_deadline": "60s"},
        }
        services |= {} if "per-slot volumes" in self.features else self._with("volumes_from", dump=reader)
        updates = {"auto_update": {"every": f"{POLL}s"}}
        services |= self._with("auto_update", api={"image": image("api", "latest"), "x-pyswarm": updates})
        files = {"image": image("files", "good0"), "restart": "always", "volumes": [f"uploads:{UPLOADS}"]}
        services |= self._with("uploads", files=files)
        generate = [{"name": "DB_PASSWORD", "length": 24, "alphabet": "symbols"}]
        previews = {
            "domain": "try.test",
            "expire_after": f"{PREVIEW_LIFE}s",
            "limit": PREVIEW_LIMIT,
            "tls": "off",
        }
        top = self._with("generated value", generate=generate) | self._with("previews", previews=previews)
        volumes = dict.fromkeys(self._volumes().values(), self._volume()) | self._with("uploads", uploads={})
        if self.rows_volume:
            volumes["rows"] = self.rows_volume | ({} if "external" in self.rows_volume else volumes["rows"])
        return {
            "services": services,
            "volumes": volumes,
            **({"secrets": {"staff": {"external": True}}} if self.domains else {}),
            **({"x-pyswarm": top} if top else {}),
        }

    def _with(self, feature: str, **keys: object) -> dict:
        return keys if feature in self.features else {}

    def _web(self) -> dict:
        autoscale = {"min": AUTOSCALE[0], "max": AUTOSCALE[-1], "cpu": "50%", "cooldown": "60s"}
        canary = {
            "for": "90s" if "quiet site" in self.features else "20s",
            "weight": "20%",
            "max_error_rate": "5%",
        }
        arguments = {"CODE": self.web, "STAGE": "", "SECONDS": "2"}
        site = {"type": "bind", "source": "./site", "target": "/site", "x-pyswarm": {"mode": "files"}}
        return {
            "image": image("web", self.web),
            **self._with(
                "build", image="app-web", build={"context": "https://git.invalid/w.git", "args": arguments}
            ),
            **self._with("depends_on", depends_on=[self.db_name]),
            **self._with("shipped files", volumes=[{**site, "read_only": True}]),
            **self._with("encrypted env file", env_file="web.env"),
            "environment": {"GREETING": "${GREETING:-hello}"},
            "deploy": {
                **({} if "autoscale" in self.features else {"replicas": self.replicas}),
                "placement": {"max_replicas_per_node": 1},
                "resources": {"limits": {"cpus": "1"}},
            },
            "x-pyswarm": {
                "progress_deadline": "60s",
                "restart_max_delay": "30s",
                **self._with("autoscale", autoscale=autoscale),
                **self._with("canary", domains=[{"host": "app.test", "tls": "off"}], canary=canary),
                **({"domains": self.domains} if self.domains else {}),
                **self._with("pre_deploy", pre_deploy=[self.migration]),
                "scrub": [self.scrub],
                **self._with("rebalance", rebalance="gentle", placement_strategy="spread"),
            },
        }

    def _volumes(self) -> dict[str, str]:
        return self._with("named volume", **{DATA: "rows"}) | self._with(
            "second volume", **{LOG: self.log_volume}
        )

    def _volume(self) -> dict:
        every = "10m" if "rare copies" in self.features else "60s"
        return {
            "x-pyswarm": self._with("copies", copies=2, every=every)
            | self._with("failover", copies=2, every=every, failover=f"{FAILOVER}s")
            | self._with(
                "own backups", backup={"to": "sftp:own.invalid:/b", "secret": "restic", "every": "1h"}
            )
        }

    def _db(self) -> dict:
        per_slot = {"volumes_per_slot": True, **self._with("volumes_move_after", volumes_move_after="40s")}
        pinned = {"deploy": {"placement": {"constraints": [f"node.hostname=={self.db_node}"]}}}
        return {
            "image": image("db", self.db),
            **self._with("generated value", environment={"DB_PASSWORD": "${DB_PASSWORD:?}"}),
            "restart": "always",
            "volumes": [f"{name}:{path}" for path, name in self._volumes().items()],
            "x-pyswarm": (self._with("per-slot volumes", **per_slot) if self._volumes() else {})
            | self._with("disposable volumes", keep_anonymous_volumes=False),
            **(pinned if self.db_node else {}),
        }

    def _report(self) -> dict:
        cron = "0 3 * * *" if "nightly" in self.features else f"@every {JOB_PERIOD:.0f}s"
        limits = self._with("job limits", timeout=f"{JOB_TIMEOUT}s", starting_deadline="60s", history=1)
        return {
            "image": image("job", self.job),
            "restart": "no",
            "deploy": {"replicas": self.job_replicas},
            "x-pyswarm": {
                "schedule": {
                    "cron": cron,
                    "time_zone": "Europe/Oslo",
                    "concurrency": self.concurrency,
                    **limits,
                }
            },
        }

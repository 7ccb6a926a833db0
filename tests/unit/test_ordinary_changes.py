"""A script makes ordinary changes to a running shop. Only those that do harm need an acceptance."""

import json
import re
from pathlib import Path

import pytest

from pyswarm.objects import DatabaseFiles
from tests.unit.service_data import DATA, fill_mounts, image, postgres, report_content
from tests.unit.stack_releases import service

UPLOADS, CACHE, MODULES = "uploads:/app/uploads", "cache:/app/.next/cache", "modules:/app/node_modules"
VARIABLES = ("DB_PASSWORD", "REDIS_PASSWORD", "SMTP_PASSWORD", "STRIPE_SECRET_KEY", "LETSENCRYPT_KEY")
REDIS = DatabaseFiles(engine="redis")
OVERRIDE = json.dumps({"services": {"web": {"environment": ["DEBUG=1"]}}})


def web(*volumes, version=1, **more):
    environment = {name: f"${{{name}}}" for name in (*VARIABLES, "SESSION_KEY")}
    settings = {"environment": environment, "ports": ["8080:80"]} | more
    return service(version, volumes=list(volumes or (UPLOADS, CACHE, MODULES)), **settings)


def db(*volumes, **more):
    return postgres(16, *volumes, environment={"POSTGRES_PASSWORD": "${DB_PASSWORD}"}) | more


def redis(*volumes):
    command = "redis-server --requirepass ${REDIS_PASSWORD}"
    return service(image=image("redis:7"), command=command, volumes=list(volumes))


class Shop:
    def __init__(self, manager):
        self.manager, self.refused, self.generated = manager, [], ["SESSION_KEY"]
        self.services = {"web": web(), "db": db(), "redis": redis("redis:/data")}

    def run(self, command):
        """Run a command as a script does. If it is refused, note the risks, and repeat it with them."""
        result = self.manager(*command.split(), code=None)
        if result.exit_code:
            names = re.findall(r"--accept\s+([\w-]+)", result.stderr)
            assert names, result.stderr
            self.refused += names
            result = self.manager(*command.split(), "--accept", ",".join(names))
        self.manager._call(fill_mounts)
        return result.stderr

    def deploy(self, flags="", **services):
        """Deploy with these services changed. None removes one."""
        self.services = {name: spec for name, spec in (self.services | services).items() if spec}
        sources = (
            mount.split(":")[0] for spec in self.services.values() for mount in spec.get("volumes", ())
        )
        volumes = {source: {} for source in sources if source.isidentifier()}
        file = {"name": "shop", "services": self.services, "volumes": volumes}
        Path("compose.yml").write_text(json.dumps(file | {"x-pyswarm": {"generate": self.generated}}))
        return self.run(f"deploy {flags}")


def deploy(flags="", **services):
    return lambda shop: shop.deploy(flags, **services)


def run(command):
    return lambda shop: shop.run(command)


def save(name, text):
    return lambda shop: Path(name).write_text(text)


def delete(name):
    return lambda shop: Path(name).unlink()


def store(name):
    return run(f"stack env set shop {name}=4eC39HqLyjWD"), deploy()


def in_swarm_service(path, database=None):
    def fill(shop):
        report_content(shop.manager, "api", path, database, image_volumes=(path,))

    update = run("service update --env-add A=1 api")
    return (
        run(f"service create --name api {image('api')}"),
        fill,
        update,
        fill,
        run("service update --force api"),
    )


NEW_OVERRIDE = (save("compose.override.yml", OVERRIDE), deploy())
NEW_LOGS = deploy(web=web(UPLOADS, CACHE, MODULES, "logs:/app/logs", version=2))
RENAMED_DATABASE = deploy(db=db(f"rows:{DATA}"))
ROLLBACK = run("stack rollback shop")
HARMLESS = {
    # Those of the review of 0.10.0
    "drop cache volumes": [deploy(web=web(UPLOADS))],
    "roll back a log volume": [NEW_LOGS, ROLLBACK],
    "mount at a new path": [deploy(web=web("uploads:/srv/uploads", CACHE, MODULES))],
    "anonymous node_modules": in_swarm_service("/app/node_modules"),
    "Redis's password": store("REDIS_PASSWORD"),
    "session key": [
        run("stack env unset shop SESSION_KEY"),
        run("stack env generate shop SESSION_KEY"),
        deploy(),
    ],
    "LETSENCRYPT_KEY": store("LETSENCRYPT_KEY"),
    "remove and deploy again": [run("stack rm --detach=false shop"), deploy()],
    "leave out a profile": [deploy("--profile debug", debug=service(profiles=["debug"])), deploy()],
    "delete the override file": [
        save("compose.override.yml", OVERRIDE),
        deploy("-c compose.yml -c compose.override.yml"),
        delete("compose.override.yml"),
        deploy(),
    ],
    "new port": [deploy(web=web(ports=["8080:80", "8443:443"]))],
    "new volume": [NEW_LOGS],
    "SMTP_PASSWORD": store("SMTP_PASSWORD"),
    "STRIPE_SECRET_KEY": store("STRIPE_SECRET_KEY"),
    "minor database version": [deploy(db=db(image=image("postgres:16.9", 2)))],
    "rename with --prune": [deploy("--prune", db=None, sql=db())],
    "new profile": [deploy("--profile jobs", worker=service(profiles=["jobs"]))],
    "scale": [run("service scale shop_web=3"), run("service scale shop_web=1")],
    "loopback database port": [deploy(db=db(ports=["127.0.0.1:5432:5432"]))],
    "replace a service": [deploy("--prune", redis=None, memcached=service())],
    # Others
    "new image and back": [deploy(web=web(version=2)), ROLLBACK],
    "rename a cache volume": [deploy(web=web(UPLOADS, CACHE, "modules_v2:/app/node_modules"))],
    "cache in memory": [deploy(web=web(UPLOADS, MODULES, tmpfs=["/app/.next/cache"]))],
    "uploads move to S3": [deploy(web=web(CACHE, MODULES))],
    "read-only uploads": [deploy(web=web(f"{UPLOADS}:ro", CACHE, MODULES))],
    "Redis without a volume": [
        lambda shop: report_content(shop.manager, "shop_redis", "/data", REDIS, image_volumes=("/data",)),
        deploy(redis=redis()),
    ],
    "another service at Redis's path": [deploy("--prune", redis=None, s3=service(volumes=["s3:/data"]))],
    "remove a mount with service update": [run("service update --mount-rm /app/.next/cache shop_web")],
    "roll back a service's new mount": [
        run("service update --mount-add src=files,dst=/files shop_web"),
        run("service rollback shop_web"),
    ],
    "drop a node's directory": [deploy(web=web(UPLOADS, "/srv/export:/export")), deploy(web=web(UPLOADS))],
    "logs in another directory": [deploy(web=web(UPLOADS, f"/srv/{name}:/app/logs")) for name in ("a", "b")],
    "prune a database": [deploy("--prune", db=None)],
    "prune a database and add a worker": [deploy("--prune", db=None, worker=service())],
    "prune a service whose path another has": [
        deploy(files=service(volumes=["files:/data"])),
        deploy("--prune", redis=None),
    ],
    "roll back a new database": [deploy(search=db(f"index:{DATA}")), ROLLBACK],
    "a sidecar leaves the database's volume": [
        deploy(backup=service(volumes=["data:/source"])),
        deploy(backup=service()),
    ],
    "restart the stack": [run("stack restart shop")],
    "stop and start the database": [run("service scale shop_db=0"), run("service scale shop_db=1")],
    "anonymous files": in_swarm_service("/home/app"),
    "anonymous Redis": in_swarm_service("/data", REDIS),
    "new generated variable": [
        lambda shop: shop.generated.append("CSRF_KEY"),
        deploy(web=web(environment={"CSRF_KEY": "${CSRF_KEY}"})),
    ],
    "remove all variables": [run("stack env unset shop --all")],
    "tune the database": [deploy(db=db(command="postgres -c max_connections=200"))],
    "end a protection": [deploy(db=db(**{"x-pyswarm": {"dump": False}}))],
    "accept a risk that is gone": [deploy("--accept data-discarded", web=web(version=2))],
    "a removed database returns": [run("service rm shop_db"), deploy()],
    "another configuration file": [deploy(proxy=service(volumes=[f"/srv/{n}.conf:/app.conf"])) for n in "ab"],
    "move the project's settings": [
        lambda shop: [Path(name).mkdir() or Path(name, "site").write_text(name) for name in "ab"],
        *(deploy(proxy=service(volumes=[f"./{name}:/etc/nginx/conf.d"])) for name in "ab"),
    ],
    "delete a profile": [
        deploy("--profile jobs", worker=service(profiles=["jobs"])),
        deploy("--prune", worker=None),
    ],
}
HARMFUL = {
    "PostgreSQL's password": (store("DB_PASSWORD"), ["old-password-needed"]),
    "add an override file": (NEW_OVERRIDE, ["other-files-read"]),
    "add a first .env": ([save(".env", "MODE=development"), deploy()], ["other-files-read"]),
    "prune a profile that is left out": (
        [deploy("--profile jobs", worker=service(profiles=["jobs"])), deploy("--prune")],
        ["other-files-read"],
    ),
    "rename the uploads": ([deploy(web=web("media:/app/uploads")), ROLLBACK], ["data-left-in-volume"]),
    "rename a database's volume": ([RENAMED_DATABASE, ROLLBACK], ["database-left-behind"]),
    "rename a database with its volume": (
        [deploy("--prune --accept data-left-in-volume", db=None, sql=db(f"rows:{DATA}"), worker=service())],
        ["database-left-behind"],
    ),
    "a removed database returns on another volume, twice": (
        [run("service rm shop_db"), RENAMED_DATABASE] * 2,
        ["database-left-behind"],
    ),
    "rename Redis's volume": ([deploy(redis=redis("jobs:/data"))], ["data-left-in-volume"]),
    "rename a volume of settings": (
        [deploy(git=service(volumes=[f"{name}:/etc/gitlab"])) for name in ("keys", "config")],
        ["data-left-in-volume"],
    ),
    "mount a database elsewhere": ([deploy(db=db("data:/old"))], ["database-left-behind"]),
    "anonymous database": (
        in_swarm_service("/db", DatabaseFiles(engine="sqlite")),
        ["database-left-behind"] * 2,
    ),
}


@pytest.fixture
def shop(swarm, project):
    swarm("network", "create", "--driver", "overlay", "--ingress", "ingress")
    swarm("stack", "env", "set", "shop", *(f"{name}=first-{name}" for name in VARIABLES))
    shop = Shop(swarm)
    shop.deploy()
    return shop


@pytest.mark.parametrize("name", [*HARMLESS, *HARMFUL])
def test_only_a_harmful_change_is_refused(shop, name):
    steps, risks = HARMFUL.get(name) or (HARMLESS[name], [])
    for step in steps:
        step(shop)
    assert shop.refused == risks


def test_a_database_is_renamed_only_with_prune(shop):
    with pytest.raises(AssertionError, match="deploy with --prune"):
        shop.deploy(db=None, sql=db())


def test_a_harmless_left_volume_is_named_once(shop):
    assert shop.deploy(web=web(UPLOADS, MODULES)).count("stays in volume shop_cache") == 1
    assert "shop_cache" not in shop.deploy(web=web(UPLOADS, MODULES, version=2))
    assert "stays in volume" not in shop.manager("why", "shop").stdout
    assert "stays in volume" in " ".join(shop.manager("why", "shop_cache").stdout.split())

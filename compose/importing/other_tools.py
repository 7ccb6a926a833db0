"""Names the routes and generated values of the tools that the import recognizes but does not convert."""

import re
import tomllib
from collections.abc import Iterator

from compose.importing.document import Data, Document, as_list, pairs, read_variable_names
from compose.importing.traefik.entry_points import ReadFile
from compose.importing.traefik.project import MERGE_ADVICE, list_merged_files

DOKPLOY_TABLE = re.compile(r"^\[\[?(variables|config)[].]", re.MULTILINE)
_DOKPLOY_RANDOM = re.compile(r"\$\{(password|base64|hash|jwt|uuid|username|email|randomPort)[:}]")
_CADDY_SITE = re.compile(r"caddy(_\d+)?(\.address|\.(\d+_)?reverse_proxy)?")
_DOMAINS = "write it in the service's x-pyswarm.domains, with any protection that it had"
_GENERATE = "list the variable that holds it in x-pyswarm.generate"


def report_other_tools(document: Document, read_file: ReadFile) -> None:
    """Add notes on the settings for Dokploy, CapRover, caddy-docker-proxy and nginx-proxy."""
    for message in describe_dokploy(read_file("template.toml") or ""):
        document.not_converted("template.toml", message)
    for variable in map(pairs, as_list(pairs(document.data.get("caproverOneClickApp")).get("variables"))):
        if "$$cap_gen_random" in str(variable.get("defaultValue")):
            document.not_converted(str(variable.get("id")), f"CapRover generates it: {_GENERATE}")
    for path in list_merged_files(document, read_file):
        if re.search("VIRTUAL_HOST|caddy|traefik", read_file(path) or ""):
            document.not_converted(path, f"it may have routes too: {MERGE_ADVICE}")
    for name, service in document.services.items():
        for route in _describe_routes(document, service, read_file):
            document.not_converted(f"services.{name}", f"{route}: {_DOMAINS}")


def _describe_routes(document: Document, service: Data, read_file: ReadFile) -> Iterator[str]:
    extra = pairs(service.get("caproverExtra"))
    if (extra or "captainVersion" in document.data) and str(extra.get("notExposeAsWebApp")).lower() != "true":
        yield f"CapRover's route to port {extra.get('containerHttpPort', 80)}"
    for parent in (service, pairs(service.get("deploy"))):
        # Other labels are shown without their values, which may be passwords.
        if labels := [
            f"{key}={value or ''}" if _CADDY_SITE.fullmatch(key) else key
            for key, value in pairs(parent.get("labels")).items()
            if _CADDY_SITE.fullmatch(key.partition(".")[0])
        ]:
            yield f"caddy-docker-proxy's route ({', '.join(labels)})"
    variables = [f"{key}={value or ''}" for key, value in pairs(service.get("environment")).items()]
    for entry in as_list(service.get("env_file")):
        path = str(pairs(entry).get("path", entry))
        variables += [f"{name} in {path}" for name in sorted(read_variable_names(read_file(path)))]
    if any(variable.startswith("VIRTUAL_HOST") for variable in variables):
        settings = ", ".join(text for text in variables if text.startswith(("VIRTUAL_", "NETWORK_ACCESS")))
        yield f"nginx-proxy's route ({' '.join(settings.split())})"


def _list_references(value: object) -> str:
    """Return the `${...}` parts of a value, without the text around them, which may be a password."""
    return " and ".join(re.findall(r"\$\{[^{}]*\}", str(value)))


def describe_dokploy(text: str) -> Iterator[str]:
    """Yield a message for each route and file of a `template.toml`, and for its variables."""
    try:
        if any(line.count(".") > 200 for line in text.split("\n")):
            raise ValueError("a line is too long")  # tomllib's memory grows with the square of a dotted key
        template = tomllib.loads(re.sub(r"\\[^\"'\s]", "", text))  # some templates have invalid escapes
    except (ValueError, RecursionError) as error:
        yield f"cannot be read ({error}): write Dokploy's routes, variables and files into the Compose file"
        return
    config, variables = pairs(template.get("config")), pairs(template.get("variables"))
    for domain in map(pairs, as_list(config.get("domains"))):
        target = f"{domain.get('serviceName')}:{domain.get('port', 80)}"
        yield f"Dokploy's route {domain.get('host')}{domain.get('path', '')} to {target}: {_DOMAINS}"
    env = {name: value for entry in as_list(config.get("env")) for name, value in pairs(entry).items()}
    for name, value in (*variables.items(), *env.items()):
        if _DOKPLOY_RANDOM.search(str(value)):
            yield f"Dokploy generates {name} as {_list_references(value)}: {_GENERATE}"
    settings = {
        name: f" from {used}" if (used := _list_references(value)) else "" for name, value in env.items()
    }
    if names := ", ".join(name + value for name, value in settings.items() if name[:1].isidentifier()):
        yield f"Dokploy sets {names}: generate them, or write their values in .env"
    for path in filter(None, (pairs(mount).get("filePath") for mount in as_list(config.get("mounts")))):
        yield f"Dokploy writes the file {path}: make it a config with `content`"

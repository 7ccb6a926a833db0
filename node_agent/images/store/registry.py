"""A client for the registry requests (OCI distribution specification) that buildah has no command for.

It looks up a tag's digest, lists tags and platforms, searches for images, and checks credentials. Its calls block, so
callers run them in a thread.
"""

import hashlib
import json
import re
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any, cast

from node_agent.images.store.manifests import config_of, members_of
from node_agent.images.store.platforms import known_platforms
from pyswarm.errors import Invalid, ManifestUnknown, PermissionDenied, Unavailable
from pyswarm.host.http_client import Response
from pyswarm.images.access import RegistryAccess
from pyswarm.images.references import (
    HUB_DOMAIN,
    HUB_HOST,
    HUB_INDEX,
    Reference,
    insecure,
    is_digest,
    normal_domain,
)
from pyswarm.images.registry_http import Credentials, ErrorStatus, RegistryHost
from pyswarm.status.external import MANIFEST_UNKNOWN, pull_problem
from pyswarm.status.wording import pull_advice

MANIFEST_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
_ACCEPT = {"Accept": ", ".join(MANIFEST_TYPES)}
_NEXT = re.compile(r'<([^>]+)>;\s*rel="?next"?')
_IMAGE_DATA = re.compile(r"/(manifests|blobs)/[^/]+\Z")
_IMAGE_PATH = re.compile(r"/v2/(.+)/(manifests|tags)/[^/]+\Z")
MAX_PAGES = 1_000
"""The most pages that are read of a list of tags or repositories."""
_UNKNOWN = {"description": "", "is_automated": False, "is_official": False, "star_count": 0}


class RateLimited(Unavailable):
    """A registry has answered with status 429."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """A manifest, or an index of manifests for several platforms, as the registry sent it."""

    digest: str
    media_type: str
    data: bytes

    @property
    def document(self) -> Mapping[str, Any]:
        """The parsed JSON. Raises Invalid for anything else, such as the error page of a proxy."""
        with suppress(ValueError):
            if isinstance(document := json.loads(self.data), dict):
                return cast("Mapping[str, Any]", document)
        raise Invalid(f"the registry's answer for {self.digest} is not an image manifest")


class Registry:
    """A client for one registry."""

    def __init__(
        self,
        host: str,
        credentials: Credentials,
        *,
        access: RegistryAccess | None = None,
        timeout: float = 10.0,
    ) -> None:
        access = access or RegistryAccess()

        def connect(host: str, credentials: Credentials, *, plain: bool = False) -> RegistryHost:
            unverified, local = plain or insecure(host, access.insecure), insecure(host, ())
            return RegistryHost(
                host, credentials, unverified=unverified, local=local, timeout=timeout, access=access
            )

        self._host = host
        self._requests = connect(host, credentials)
        # A login for Docker Hub is not sent to its mirrors.
        mirrors = map(urllib.parse.urlsplit, access.mirrors if host == HUB_HOST else ())
        self._mirrors = [connect(url.netloc, Credentials(), plain=url.scheme == "http") for url in mirrors]

    def digest(self, reference: Reference) -> str:
        """Return the digest in the reference, or else look up its tag. Raises the same errors as `published`."""
        return reference.digest or self.published(reference)

    def published(self, reference: Reference) -> str:
        """Return the digest of the manifest or index that the registry has under a tag or digest.

        Raises NotFound if it has no such image, PermissionDenied if it demands a login, and Unavailable if it cannot
        be reached."""
        path = f"/v2/{reference.path}/manifests/{reference.digest or reference.tag}"
        try:
            headers = self._request("HEAD", path, _pulling(reference), _ACCEPT).headers
        except Invalid:  # some registries do not support HEAD
            headers = {}
        digest = headers.get("docker-content-digest", "")
        return digest if is_digest(digest) else self.manifest(reference).digest

    def manifest(self, reference: Reference) -> Manifest:
        """Fetch the manifest or index that a reference names. Raises the same errors as `published`."""
        path = f"/v2/{reference.path}/manifests/{reference.digest or reference.tag}"
        response = self._request("GET", path, _pulling(reference), _ACCEPT)
        data = response.body
        found = f"sha256:{hashlib.sha256(data).hexdigest()}"
        if reference.digest not in ("", found):
            raise Invalid(f"registry {self._host} sent a manifest that does not match {reference.pull_name}")
        if data.lstrip().startswith(b"<"):
            raise Invalid(f"registry {self._host} sent a web page, not the manifest of {reference.pull_name}")
        return Manifest(found, response.headers.get("content-type", ""), data)

    def platforms(self, reference: Reference, manifest: Manifest) -> Sequence[Mapping[str, str]]:
        """Return the platforms of an image (`os`, `architecture`, `variant`)."""
        document = manifest.document
        if "manifests" in document:
            described = [each.get("platform") or {} for each in document["manifests"]]
        elif config := config_of(manifest.data):
            described = [self._read_config(reference, config)]
        else:
            described = []
        return known_platforms(described)

    def config(self, reference: Reference) -> Mapping[str, Any]:
        """Fetch an image's configuration. For an index, it is that of the first image for Linux."""
        manifest = self.manifest(reference)
        for digest, platform in members_of(manifest.data).items():
            if platform.get("os") == "linux" and is_digest(digest):
                manifest = self.manifest(replace(reference, digest=digest))
                break
        config = config_of(manifest.data)
        return self._read_config(reference, config) if config else {}

    def _read_config(self, reference: Reference, id: str) -> Mapping[str, Any]:
        response = self._request("GET", f"/v2/{reference.path}/blobs/sha256:{id}", _pulling(reference), {})
        return Manifest(id, "", response.body).document

    def tags(self, reference: Reference) -> Sequence[str]:
        """Return all tags of the reference's repository."""
        return list(self._listed(f"/v2/{reference.path}/tags/list", _pulling(reference), "tags"))

    def _listed(self, path: str, scope: str, key: str) -> Iterator[str]:
        """Yield the entries of a paginated list."""
        for _ in range(MAX_PAGES):
            response = self._request("GET", path, scope, {})
            yield from (str(entry) for entry in json.loads(response.body).get(key) or ())
            following = _NEXT.search(response.headers.get("link", ""))
            if following is None:
                return
            path = urllib.parse.urljoin(path, following[1])
            path = path[path.index("/v2/") :]

    def search(self, term: str, limit: int) -> Sequence[Mapping[str, Any]]:
        """Return the repositories with the term in their names, in the Engine API's format. Only Docker Hub adds
        descriptions and stars."""
        if self._host == HUB_INDEX:
            query = urllib.parse.urlencode({"q": term, "n": limit})
            found = json.loads(self._request("GET", f"/v1/search?{query}", "", {}).body)
            return cast("Sequence[Mapping[str, Any]]", found.get("results") or ())[:limit]
        names = self._listed("/v2/_catalog", "registry:catalog:*", "repositories")
        matching = (name for name in names if term in name)
        return [{**_UNKNOWN, "name": f"{self._host}/{name}"} for name in islice(matching, limit)]

    def check_login(self) -> None:
        """Raise PermissionDenied unless the registry accepts the credentials."""
        self._request("GET", "/v2/", "", {})

    def _request(self, method: str, path: str, scope: str, headers: Mapping[str, str]) -> Response:
        for mirror in self._mirrors if _IMAGE_DATA.search(path) else ():
            with suppress(ErrorStatus, Unavailable):
                return mirror.ask(method, path, scope, headers)
        try:
            return self._requests.ask(method, path, scope, headers)
        except ErrorStatus as error:
            raise self._explain(error.response, path) from error

    def _explain(self, response: Response, path: str) -> Exception:
        message = _message(response)
        if response.status == 404:
            name = path.removeprefix("/v2/").replace("/manifests/", ":")
            return ManifestUnknown(f"registry {self._host} has no image {name}: {MANIFEST_UNKNOWN}")
        if response.status in (401, 403):
            if image := _IMAGE_PATH.match(path):
                return _missing_or_private(normal_domain(self._host), image[1], message)
            return access_refused(normal_domain(self._host), message)
        if response.status == 429:
            return RateLimited(
                f"registry {self._host} answered 429: {message} (its rate limit is reached: try later, log in, "
                "or use a mirror)"
            )
        if response.status >= 500:
            return Unavailable(f"registry {self._host} answered {response.status}: {message}")
        return Invalid(f"registry {self._host} answered {response.status}: {message}")


def _pulling(reference: Reference) -> str:
    """Return the token scope for reading the repository."""
    return f"repository:{reference.path}:pull"


def access_refused(host: str, message: str) -> PermissionDenied:
    """Return the error for a registry's refusal. Users of pyswarm's command line and of Docker's both see it."""
    return PermissionDenied(
        f"registry {host} refused access: {message} (run `pyswarm login {host}` or `docker login {host}`)"
    )


def with_pull_advice(message: str, registry: str) -> str:
    """Add the remedy to the message of a command's failed pull. A task's failure gets its advice from its reason."""
    problem = pull_problem(message)
    return f"{message}. {pull_advice(problem, registry)}" if problem else message


def _missing_or_private(domain: str, repository: str, message: str) -> PermissionDenied:
    """Return the error for a refused repository. Docker Hub and others also refuse one that does not exist."""
    refused = f"registry {domain} refused access: {message}"
    if domain == HUB_DOMAIN and repository.startswith("library/"):  # these are never private
        name = repository.removeprefix("library/")
        return PermissionDenied(
            f"Docker Hub has no official image {name}, unless a stored login is no longer valid: check the name "
            f"({refused})"
        )
    return PermissionDenied(
        f"image {repository} does not exist, or needs a login: check the name, or run `pyswarm login {domain}` or "
        f"`docker login {domain}` ({refused})"
    )


def _message(response: Response) -> str:
    """Return the registry's error text: `errors[].message` of its JSON body, or else the HTTP reason."""
    try:
        body = cast("Mapping[str, Any]", json.loads(response.body[: 1 << 16]))
        messages = [str(entry.get("message") or entry.get("code")) for entry in body.get("errors", ())]
        return "; ".join(messages) or response.reason
    except ValueError, AttributeError:
        return response.reason

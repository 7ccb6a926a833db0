"""The little of the registry API (OCI distribution specification) that buildah has no command for: which digest a
tag has, which tags and platforms there are, and whether a login is accepted. Blocking; callers run it in a thread."""

from __future__ import annotations

import hashlib
import json
import re
import urllib.error
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, cast

from pyswarm.errors import Invalid, NotFound, PermissionDenied, Unavailable
from pyswarm.images.references import HUB_INDEX, Reference, insecure, is_digest
from pyswarm.images.registry_http import Answer, Credentials, RegistryHost

MANIFEST_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
_NEXT = re.compile(r'<([^>]+)>;\s*rel="?next"?')
MOST_PAGES = 1_000
"""Of a list of tags or repositories."""
_UNKNOWN = {"description": "", "is_automated": False, "is_official": False, "star_count": 0}


@dataclass(frozen=True, slots=True)
class Manifest:
    """A manifest, or an index of them for several platforms, as the registry sends it."""

    digest: str
    media_type: str
    data: bytes

    @property
    def document(self) -> Mapping[str, Any]:
        return cast("Mapping[str, Any]", json.loads(self.data))


class Registry:
    """One registry host."""

    def __init__(
        self,
        host: str,
        credentials: Credentials,
        *,
        insecure_registries: Sequence[str] = (),
        timeout: float = 10.0,
    ) -> None:
        self._host = host
        self._requests = RegistryHost(
            host,
            credentials,
            unverified=insecure(host, insecure_registries),
            local=insecure(host, ()),
            timeout=timeout,
        )

    def digest(self, reference: Reference) -> str:
        """The digest of the manifest (or index) that the reference names; one that it carries is not asked for. Raises
        as `published`."""
        return reference.digest or self.published(reference)

    def published(self, reference: Reference) -> str:
        """The digest of what the registry has by that tag or digest. NotFound when it has no such image,
        PermissionDenied when it wants a login, Unavailable when it cannot be reached."""
        path = f"/v2/{reference.path}/manifests/{reference.digest or reference.tag}"
        try:
            headers, _ = self._ask("HEAD", path, _pulling(reference), {"Accept": ", ".join(MANIFEST_TYPES)})
        except Invalid:  # some know no HEAD
            headers = {}
        digest = headers.get("docker-content-digest", "")
        return digest if is_digest(digest) else self.manifest(reference).digest

    def manifest(self, reference: Reference) -> Manifest:
        """What the reference names. Raises as `published`."""
        path = f"/v2/{reference.path}/manifests/{reference.digest or reference.tag}"
        headers, data = self._ask("GET", path, _pulling(reference), {"Accept": ", ".join(MANIFEST_TYPES)})
        found = f"sha256:{hashlib.sha256(data).hexdigest()}"
        if reference.digest not in ("", found):
            raise Invalid(f"registry {self._host} sent another manifest than {reference.pull_name}")
        return Manifest(found, headers.get("content-type", ""), data)

    def platforms(self, reference: Reference, manifest: Manifest) -> Sequence[Mapping[str, str]]:
        """The platforms that an image is there for (`os`, `architecture`, `variant`)."""
        document = manifest.document
        if "manifests" in document:
            described = [each.get("platform") or {} for each in document["manifests"]]
        else:
            path = f"/v2/{reference.path}/blobs/{document['config']['digest']}"
            described = [json.loads(self._ask("GET", path, _pulling(reference), {})[1])]
        names = ("architecture", "os", "variant")
        found = [{name: str(each[name]) for name in names if each.get(name)} for each in described]
        return [each for each in found if each.get("os", "unknown") != "unknown"]

    def tags(self, reference: Reference) -> Sequence[str]:
        """All tags of the reference's repository."""
        return list(self._listed(f"/v2/{reference.path}/tags/list", _pulling(reference), "tags"))

    def _listed(self, path: str, scope: str, key: str) -> Iterator[str]:
        """The entries of a list that comes in pages."""
        for _ in range(MOST_PAGES):
            headers, data = self._ask("GET", path, scope, {})
            yield from (str(entry) for entry in json.loads(data).get(key) or ())
            following = _NEXT.search(headers.get("link", ""))
            if following is None:
                return
            path = urllib.parse.urljoin(path, following[1])
            path = path[path.index("/v2/") :]

    def search(self, term: str, limit: int) -> Sequence[Mapping[str, Any]]:
        """Repositories with the term in their names, as the Engine API's search shows them. Docker Hub knows more of
        them than their names."""
        if self._host == HUB_INDEX:
            query = urllib.parse.urlencode({"q": term, "n": limit})
            found = json.loads(self._ask("GET", f"/v1/search?{query}", "", {})[1])
            return cast("Sequence[Mapping[str, Any]]", found.get("results") or ())[:limit]
        names = self._listed("/v2/_catalog", "registry:catalog:*", "repositories")
        matching = (name for name in names if term in name)
        return [{**_UNKNOWN, "name": f"{self._host}/{name}"} for name in islice(matching, limit)]

    def check_login(self) -> None:
        """PermissionDenied unless the registry accepts the credentials."""
        self._ask("GET", "/v2/", "", {})

    def _ask(self, method: str, path: str, scope: str, headers: Mapping[str, str]) -> Answer:
        try:
            return self._requests.ask(method, path, scope, headers)
        except urllib.error.HTTPError as error:
            raise self._explain(error, path) from error

    def _explain(self, error: urllib.error.HTTPError, path: str) -> Exception:
        said = _message(error)
        if error.code == 404:
            name = path.removeprefix("/v2/").replace("/manifests/", ":")
            return NotFound(f"registry {self._host} has no image {name}: manifest unknown")
        if error.code in (401, 403):
            return PermissionDenied(
                f"registry {self._host} refused access: {said} (`pyswarm login {self._host}`)"
            )
        if error.code == 429 or error.code >= 500:
            return Unavailable(f"registry {self._host} answered {error.code}: {said}")
        return Invalid(f"registry {self._host} answered {error.code}: {said}")


def _pulling(reference: Reference) -> str:
    """What a token has to allow for reading the repository."""
    return f"repository:{reference.path}:pull"


def _message(error: urllib.error.HTTPError) -> str:
    """The registry's own words: `errors[].message` of its JSON body, else the HTTP reason."""
    try:
        body = cast("Mapping[str, Any]", json.loads(error.read(1 << 16)))
        words = [str(entry.get("message") or entry.get("code")) for entry in body.get("errors", ())]
        return "; ".join(words) or str(error.reason)
    except (ValueError, AttributeError, OSError):
        return str(error.reason)

"""The parsers that `make fuzz` runs, each with its seeds and the errors that it may raise. Needs no atheris."""

import errno
import hashlib
import io
import struct
import tempfile
import zlib
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

import yaml

from compose import dotenv, interpolate, short_syntax, units
from compose.convert import convert_stack
from compose.errors import NOWHERE, ComposeErrors
from compose.importing.conversion import import_file
from compose.load import load_project
from compose.read import decode, decode_yaml
from compose.tree import Node
from node_agent.bundles.unpacking import unpack
from node_agent.images.builds.plan.steps import step_key
from node_agent.network import dns
from node_agent.network.plan.service_names import Zone
from pyswarm.api import ListRequest
from pyswarm.api.methods import METHOD
from pyswarm.docker.gotemplate import Duration, Struct, Time
from pyswarm.docker.gotemplate.executor import Allowance, Template
from pyswarm.docker.units import parse_duration
from pyswarm.errors import Invalid, PyswarmError
from pyswarm.images import dockerfiles, dockerignore
from pyswarm.rules.bundles import bundle_format
from pyswarm.rules.services import schedules
from pyswarm.sops.keyring import Keyring
from pyswarm.transport import sync_grpc
from tests import sops_files
from tests.builds.planning import plan

ROOT = Path(__file__).parents[2]
CORPUS = ROOT / "tests/compose/corpus"
VARIABLES = {"A": "a", "EMPTY": "", "HOME": "/home/user"}


class Target(NamedTuple):
    parse: Callable[[bytes], object]
    errors: tuple[type[Exception], ...]
    seeds: Callable[[], Iterable[bytes]]

    def run(self, data):
        """Parse `data`. Whatever this raises is a bug."""
        with suppress(*self.errors):
            self.parse(data)


def text(data):
    return data.decode(errors="replace")


def texts(*seeds):
    return lambda: [seed.encode(errors="surrogateescape") for seed in seeds]


class ProjectFiles:
    """A project in memory: the input is its compose.yml, beside the files of the attribute corpus."""

    def __init__(self, data):
        self.files = {**self.siblings(), "/project/compose.yml": data}

    @staticmethod
    @cache
    def siblings():
        paths = (CORPUS / "attributes").iterdir()
        return {f"/project/{path.name}": path.read_bytes() for path in paths if path.is_file()}

    def read(self, path, most):
        if path not in self.files:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        return self.files[path][:most]

    def has(self, path):
        return path in self.files

    is_file = has


def load_compose(data):
    try:
        convert_stack(
            load_project(["/project/compose.yml"], environ=VARIABLES, disk=ProjectFiles(data)), "app"
        )
    except ComposeErrors as error:
        error.pretty()
        raise


def compose_seeds():
    yield (
        b"services: {web: {image: a}}\nsecrets: {users: {external: true}}\nx-pyswarm:\n  previews:\n"
        b"    {domain: try.test, expire_after: 3d, limit: 5, tls: acme, basic_auth: users, allow: [10.0.0.0/8]}\n"
    )
    for root in (CORPUS, ROOT / "examples"):
        yield from map(Path.read_bytes, sorted(root.rglob("*.y*ml")))


def parse_dotenv(data):
    source = decode(data, ".env")
    with suppress(ComposeErrors):
        dotenv.parse_raw(source, VARIABLES.get)
    dotenv.render(dotenv.parse(source, VARIABLES.get))


def fill_variables(data):
    interpolate.variables(Node(text(data), NOWHERE))
    interpolate.Substitution(VARIABLES).fill(text(data))


def parse_short_syntax(data):
    for parse in (
        *(short_syntax.parse_port, short_syntax.count_ports, short_syntax.parse_volume),
        *(short_syntax.parse_device, short_syntax.parse_host, short_syntax.shell_words),
        *(parse_duration, units.parse_size, units.parse_integer, units.parse_float),
    ):
        with suppress(short_syntax.ShortSyntaxError):
            parse(text(data))


def render_template(data):
    fields = {"S": "é a", "N": 3, "F": 1.5, "L": ["a", 1], "M": {"k": "v"}, "Z": None, "D": Duration(90)}
    context = Struct({**fields, "T": Time("2026-01-02T03:04:05Z"), "R": Struct(fields)})
    Template(text(data)).execute(context, Allowance()).encode()


def plan_dockerfile(data):
    source = data.decode(errors="surrogateescape")
    dockerfiles.secrets(source)
    with suppress(Invalid):
        dockerfiles.bases(source, VARIABLES)
    for stage in plan(source, args={**VARIABLES, "LINES": "a\nb"}).stages.values():
        for step in stage.steps:
            step.history.encode(errors="surrogateescape")
            if step.operation is not None:
                step_key("parent", step.operation)


def dockerfile_seeds():
    cases = yaml.safe_load((ROOT / "tests/builds/corpus.yml").read_text()).values()
    examples = [path.read_bytes() for path in sorted((ROOT / "examples").rglob("Dockerfile"))]
    return [*examples, *(case["dockerfile"].encode() for case in cases if "dockerfile" in case)]


def match_dockerignore(data):
    for pattern, _ in dockerignore.ignored_by(text(data).split("\n")):
        pattern.match("a/" * 20 + "a" * 60)


def parse_schedule(data):
    schedule, _, zone = text(data).partition("\n")
    schedules.parse(schedule, zone).next_after(1_800_000_000.0)


def answer_query(data):
    names = {"web": ("10.0.0.2", "10.0.0.3", "fd00::2")}
    zone = Zone(network="net", names=names, reverse={"10.0.0.2": "web"}, subnets=("10.0.0.0/24",))
    server, client = dns.DnsServer({"n": zone}, list), dns.Client("task", search=("n",), links={"db": "web"})
    for tcp in (False, False, True):  # the second answer comes from the cache
        server._answer(client, data, tcp=tcp)


def query_seeds():
    edns = struct.pack("!BHHIH", 0, dns.OPT, 4096, 0, 0)
    for name in ("web", "db.net", "2.0.0.10.in-addr.arpa", "0." * 32 + "ip6.arpa"):
        for kind in (dns.A, dns.PTR, dns.ANY):
            yield (
                struct.pack("!6H", 1, 256, 1, 0, 0, 1)
                + dns.encode_name(name)
                + struct.pack("!HH", kind, 1)
                + edns
            )


def unpack_chunk(data):
    """The input is an inflated chunk: mutations would get past neither zlib's checksum nor the chunk's id."""
    id = hashlib.sha256(data.partition(b"\n")[0]).hexdigest()
    with suppress(Invalid):
        bundle_format.decode(id, data)
    parts = bundle_format.decode(id, zlib.compress(data))
    with tempfile.TemporaryDirectory() as directory:
        unpack(parts, Path(directory, "bundle"))


def chunk_seeds():
    part, digest = bundle_format.Part, bundle_format.digest_of(b"ab")
    blocks = [part("d/f", "file", 0o644, offset, 2, digest) for offset in (0, 2)]
    parts = [part("d", "directory", 0o755), *blocks, part("l", "symlink", 0o777, target="d")]
    return [zlib.decompress(bundle_format.encode(parts, [b"abab"]))]


class Replay:
    """A connection on which the server sends `data`."""

    def __init__(self, data):
        self.data = data

    def makefile(self, mode):
        return io.BytesIO(self.data)

    def ignore(self, *arguments):
        pass

    settimeout = sendall = close = ignore


def read_response(data):
    method = next(method for method in METHOD.values() if method.request is ListRequest)
    sync_grpc.without_loop(
        sync_grpc.LocalStub(lambda: Replay(data), 1).unary(method, ListRequest(kind="service"))
    )


def frame(kind, flags, data):
    return sync_grpc._frame(kind, flags, 1, data)


def trailers(fields):
    return frame(1, 5, b"".join(b"\0" + sync_grpc._text(k) + sync_grpc._text(v) for k, v in fields.items()))


def response_seeds():
    start = (
        frame(4, 0, b"") + frame(6, 0, bytes(8)) + frame(1, 0x28, b"\0" * 6 + b"\x20\x88") + frame(9, 4, b"")
    )
    error = {"grpc-status": "5", "grpc-message": "a%20b", "pyswarm-error": "NotFound"}
    kind = {"pyswarm-error-kind": "NoSuchObject", "pyswarm-error-arguments": "a,b,c"}
    messages = [frame(0, 0, b"\0\0\0\0\2" + bytes((field << 3 | 2, 0))) for field in range(1, 12)]
    return [
        start + trailers(error | kind),
        *(start + data + trailers({"grpc-status": "0"}) for data in messages),
    ]


TARGETS = {
    "compose": Target(load_compose, (ComposeErrors,), compose_seeds),
    "dotenv": Target(
        parse_dotenv,
        (ComposeErrors,),
        texts("# c\nexport B=1 # c\nC: '$B\\''\nA\n", 'B="a\\n\\0101\\$${A:-x}\n"\r\nC=$B$B\n'),
    ),
    "interpolation": Target(
        fill_variables,
        (interpolate.TemplateError, ComposeErrors),
        texts("$A $$ ${A} ${B:-${A:+x}} ${EMPTY-y}", "${A?x}${B:?no $A}"),
    ),
    "short-syntax": Target(
        parse_short_syntax,
        (),
        texts(
            *("127.0.0.1:80-81:90-91/udp", "[::1%lo]::80", "./a:/b:ro,z", "c:/a:/b", "/dev/a:/dev/b:rw"),
            *("a=[::1],10.0.0.1", 'a \'b\' "c\\"" $(d) `e` 2>f', "1h2.5m", "1.5gb", "-1e3"),
        ),
    ),
    "template": Target(
        render_template,
        (Invalid,),
        texts(
            "{{range $i, $e := .L}}{{if eq $i 1}}{{break}}{{else if $e}}{{continue}}{{end}}{{else}}{{.}}{{end}}",
            '{{define "t"}}{{.S | upper}}{{end}}{{template "t" .}}{{block "b" .R}}{{json .}}{{end}}',
            '{{- printf "%-5s %03d %.2f %q %x %c %v" .S .N .F .S .S 65 .D -}} {{/* c */}}',
            "{{with $x := index .M \"k\"}}{{$x = slice $x 0 1}}{{pad $x 1 2}}{{end}}{{and .Z (or 0x1 'a')}}",
            '{{join (split .S " ") `,` | title | html | js | urlquery | len}}{{truncate "\\u00e9" 1}}{{(.R).N}}',
            "{{range 3}}{{lt . 2}}{{not nil}}{{println $.T 1e3}}{{call $.Z}}{{end}}",
        ),
    ),
    "coolify": Target(
        lambda data: import_file(decode_yaml(data, "template.yml"), ["app.test"]),
        (Invalid,),
        texts(
            "# slogan: a\n# port: 80\nservices:\n  a: &a\n    environment: &e\n      - SERVICE_URL_A_1=/a # c\n"
            "      - B=${B:?$SERVICE_HEX_64_B}\n\n  b:\n    <<: *a\n    environment:\n      <<: *e\n"
            "    volumes: [v:/v, .:/d, {source: ./f, target: /f, content: $B}]\n    command: >\n      a\n      b\n"
        ),
    ),
    "dockerfile": Target(plan_dockerfile, (Invalid,), dockerfile_seeds),
    "dockerignore": Target(
        match_dockerignore, (Invalid,), texts("# c\n**/*.py\n!a/[b-c]?\n/[^a]\\*/**\n*a*b")
    ),
    "cron": Target(
        parse_schedule,
        (Invalid,),
        texts("*/5 1-3,7 ? jan-mar MON", "30 2 29 2 *\nEurope/Berlin", "@every 1h30m", "@daily\nUTC"),
    ),
    "sops": Target(
        lambda data: Keyring({"SOPS_AGE_KEY": sops_files.KEY}).decrypt("file", data),
        (Invalid,),
        texts(*sops_files.ENCRYPTED.values()),
    ),
    "traefik": Target(
        lambda data: import_file(decode_yaml(data, "compose.yml")),
        (Invalid,),
        texts((Path(__file__).parents[1] / "tools/traefik_projects/shop/compose.yml").read_text()),
    ),
    "dns": Target(answer_query, (), query_seeds),
    "bundle": Target(unpack_chunk, (Invalid,), chunk_seeds),
    "http2": Target(read_response, (PyswarmError, sync_grpc.NotUnderstood), response_seeds),
}

"""Makes a small Compose file for each attribute of the schema, with the variable `A` in that attribute."""

from compose.schema import PROJECT
from compose.shapes import Custom, ListOf, MapOf, MapOrList, NumberOrObj, Obj, ShortOrObj

BASE = {"services": {"web": {"image": "app"}}}
_NEEDED = {
    "services": {"image": "app"},
    "ports": {"target": 80},
    "volumes": {"type": "volume", "target": "/data"},
    "devices": {"source": "/dev/null"},
    "post_start": {"command": "hook"},
    "pre_start": {"command": "hook"},
    "pre_stop": {"command": "hook"},
    "domains": {"host": "a.test"},
    "backup": {"to": "/backups", "secret": "restic"},
}
"""The attributes that a mapping needs, so that loading gets as far as its others."""


def list_files(shape=PROJECT, path=()):
    """Yield each attribute's path, such as `services.ports.name`, with a file. Each syntax has a file of its own."""
    name = ".".join(path)
    if isinstance(shape, Obj):
        needed = {} if not path or name == "volumes" else _NEEDED.get(path[-1], {})
        for key, field in shape.fields.items():
            for attribute, value in list_files(field, (*path, key)):
                yield attribute, (needed if path else BASE) | {key: value}
    elif isinstance(shape, ListOf):
        yield from ((attribute, [item]) for attribute, item in list_files(shape.inner, path))
    elif isinstance(shape, MapOf):
        yield from ((attribute, {"web": item}) for attribute, item in list_files(shape.inner, path))
    elif isinstance(shape, MapOrList):
        yield name, {"KEY": "${A}"}
    else:
        yield name, "${A}"
        if isinstance(shape, ShortOrObj | Custom | NumberOrObj) and shape.inner is not None:
            yield from list_files(shape.inner, path)

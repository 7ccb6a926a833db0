"""Lets an emulated guest use bytecode that the host compiled, which saves most of an installation's time.

`shared_bytecode.py DIRECTORY WHEEL...` compiles the wheels' modules into files named after their sources' hashes.
As the guest's `sitecustomize`, this module makes Python look there before it compiles a module.
"""

import marshal
import sys
from _imp import source_hash
from importlib.machinery import SourceFileLoader

_compile = SourceFileLoader.source_to_code


def _load_or_compile(loader, data, path, **options):
    try:
        with open(f"/var/cache/bytecode/{source_hash(0, data).hex()}", "rb") as file:
            return marshal.loads(file.read())
    except FileNotFoundError:
        return _compile(loader, data, path, **options)


def _compile_wheels(directory, *wheels):
    import zipfile
    from pathlib import Path

    Path(directory).mkdir()
    for wheel in wheels:
        with zipfile.ZipFile(wheel) as archive:
            for name in archive.namelist():
                if name.endswith(".py") and "/tests/" not in name:
                    data = archive.read(name)
                    code = compile(data, name, "exec", dont_inherit=True)
                    Path(directory, source_hash(0, data).hex()).write_bytes(marshal.dumps(code))


if __name__ == "__main__":
    _compile_wheels(*sys.argv[1:])
elif __name__ == "sitecustomize":
    SourceFileLoader.source_to_code = _load_or_compile

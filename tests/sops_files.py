"""Files that the real `sops` has encrypted to a throw-away key. `fixtures/sops/make.py` remakes them."""

import json
from pathlib import Path

_RECORDED = json.loads((Path(__file__).parent / "fixtures/sops/files.json").read_text())
KEY = _RECORDED["key"]
ENCRYPTED = {name: file["encrypted"] for name, file in _RECORDED["files"].items()}
DECRYPTED = {name: file["decrypted"] for name, file in _RECORDED["files"].items()}

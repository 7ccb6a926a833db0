"""Files that the real `sops` has encrypted to a throw-away key. `fixtures/sops/make.py` remakes them."""

import json
import re
from pathlib import Path

import pyrage

from pyswarm.sops import age, formats

_RECORDED = json.loads((Path(__file__).parent / "fixtures/sops/files.json").read_text())
KEY = _RECORDED["key"]
ENCRYPTED = {name: file["encrypted"] for name, file in _RECORDED["files"].items()}
DECRYPTED = {name: file["decrypted"] for name, file in _RECORDED["files"].items()}


def encrypted_to(public_key, name):
    """Return a dotenv, JSON or binary file with `public_key` in place of KEY, as `sops updatekeys` would."""
    text, own = ENCRYPTED[name], age.public_key(KEY)
    metadata = formats.parse(text).metadata
    (old,) = (metadata[re.sub("recipient$", "enc", key)] for key in metadata if metadata[key] == own)
    recipient = pyrage.x25519.Recipient.from_str(public_key)
    new = pyrage.encrypt(age.unwrap(old, KEY), [recipient], armored=True).decode()
    return text.replace(own, public_key).replace(old.replace("\n", "\\n"), new.replace("\n", "\\n"))

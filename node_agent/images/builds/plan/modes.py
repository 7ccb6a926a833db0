"""Evaluates the symbolic modes of `COPY --chmod`, such as `u=rwX,go=rX`, as BuildKit and BSD's chmod do."""

import re
import stat

_ACTION = re.compile(r"([-+=])([ugo]|[rwxXst]*)")
_CLAUSE = re.compile(rf"[ugoa]*(?:{_ACTION.pattern})+")
_CLASSES = {"u": 0o4700, "g": 0o2070, "o": 0o0007}
_PERMISSIONS = {"r": 0o444, "w": 0o222, "x": 0o111, "s": 0o6000, "t": 0o1000}
_SHIFTS = {"u": 6, "g": 3, "o": 0}


def is_symbolic(text: str) -> bool:
    return all(map(_CLAUSE.fullmatch, text.split(",")))


def apply_mode(symbolic: str, st_mode: int) -> int:
    """Return a file's permission bits after the changes in `symbolic`, which may be empty."""
    mode = stat.S_IMODE(st_mode)
    searchable = stat.S_ISDIR(st_mode) or mode & 0o111
    for clause in symbolic.split(","):
        classes = re.split("[-+=]", clause)[0].replace("a", "ugo") or "ugo"
        mask = sum(_CLASSES[letter] for letter in set(classes))
        for operator, letters in _ACTION.findall(clause):
            if "t" in letters and classes != "o":
                mask |= stat.S_ISVTX
            if letters in _SHIFTS:
                bits = (mode >> _SHIFTS[letters] & 0o7) * 0o111
            else:
                bits = sum(
                    _PERMISSIONS[letter] for letter in set(letters.replace("X", "x" if searchable else ""))
                )
            if operator == "=":
                mode &= ~mask
            mode = mode & ~(bits & mask) if operator == "-" else mode | bits & mask
    return mode

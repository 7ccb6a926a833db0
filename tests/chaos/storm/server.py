"""Runs in a container: `server.py sqlite|mmap` stores records in /data and acknowledges each once it is on disk.

A client sends one line: `put NUMBER TEXT` is answered with `ok`, `all` with a line `NUMBER TEXT` per record and `ok`.
"""

import mmap
import os
import signal
import socketserver
import sqlite3
import sys

SLOT, SLOTS = 128, 1 << 17


class Sqlite:
    def __init__(self):
        self._db = sqlite3.connect("/data/records.db", isolation_level=None)
        self._db.execute("PRAGMA journal_mode=WAL")
        self._db.execute("PRAGMA synchronous=FULL")
        self._db.execute("CREATE TABLE IF NOT EXISTS records (number INTEGER PRIMARY KEY, text TEXT)")

    def put(self, number, text):
        self._db.execute("INSERT INTO records VALUES (?, ?)", (number, text))

    def all(self):
        assert self._db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return self._db.execute("SELECT number, text FROM records").fetchall()


class Mapped:
    """Writes through a shared mapping, which changes neither the file's size nor, reliably, its mtime."""

    def __init__(self):
        descriptor = os.open("/data/records.map", os.O_RDWR | os.O_CREAT)
        os.ftruncate(descriptor, SLOT * SLOTS)
        os.fsync(descriptor)
        self._map = mmap.mmap(descriptor, SLOT * SLOTS)

    def put(self, number, text):
        self._map[number * SLOT : number * SLOT + len(text)] = text.encode()
        self._map.flush()

    def all(self):
        used = (number for number in range(SLOTS) if self._map[number * SLOT])
        return [(n, self._map[n * SLOT : (n + 1) * SLOT].rstrip(b"\0").decode()) for n in used]


def main():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    store = {"sqlite": Sqlite, "mmap": Mapped}[sys.argv[1]]()

    class Handler(socketserver.StreamRequestHandler):
        timeout = 2

        def handle(self):
            match self.rfile.readline().decode().split():
                case ["put", number, text]:
                    store.put(int(number), text)
                case ["all"]:
                    self.wfile.write("".join(f"{number} {text}\n" for number, text in store.all()).encode())
                case _:
                    return
            self.wfile.write(b"ok\n")

    socketserver.TCPServer(("", 7000), Handler).serve_forever()


if __name__ == "__main__":
    main()

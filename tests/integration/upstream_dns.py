"""A DNS server for a node's resolver to forward to."""

import contextlib
import socket
import struct
import threading
import time

import dnslib


class Upstream:
    """An upstream DNS server. It returns an A record for every name, a large TXT record for `big.`, no reply for
    `silent.` and a late reply for `slow.`."""

    def __init__(self, address: str = "0.0.0.0", code: int = 0) -> None:
        """If `code` is set, every reply has that response code and no records."""
        self.code = code
        self.udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.udp.bind((address, 53))
        self.tcp = socket.create_server((address, 53))
        self.asked: list[str] = []
        self._threads = [threading.Thread(target=f, daemon=True) for f in (self._serve_udp, self._serve_tcp)]
        for thread in self._threads:
            thread.start()

    def answer(self, data: bytes, *, over_tcp: bool) -> bytes:
        request = dnslib.DNSRecord.parse(data)
        name = str(request.q.qname)
        self.asked.append(name)
        reply = request.reply()
        if self.code:
            reply.header.rcode = self.code
            return bytes(reply.pack())
        if name.startswith("silent."):
            return b""
        if name.startswith("slow."):
            time.sleep(2.5)
        if name.startswith("big."):
            if not over_tcp:
                reply.header.tc = 1
                return bytes(reply.pack())
            for number in range(100):
                reply.add_answer(dnslib.RR(name, rdata=dnslib.A(f"198.51.100.{number}"), ttl=60))
            return bytes(reply.pack())
        reply.add_answer(dnslib.RR(name, rdata=dnslib.A("198.51.100.7"), ttl=60))
        return bytes(reply.pack())

    def _serve_udp(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                data, client = self.udp.recvfrom(4000)
                if not client:
                    return
                if reply := self.answer(data, over_tcp=False):
                    self.udp.sendto(reply, client)

    def _serve_tcp(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self.tcp.accept()
                with connection:
                    size = struct.unpack("!H", connection.recv(2))[0]
                    reply = self.answer(connection.recv(size), over_tcp=True)
                    connection.sendall(struct.pack("!H", len(reply)) + reply)

    def close(self) -> None:
        for item in (self.udp, self.tcp):
            with contextlib.suppress(OSError):
                item.shutdown(socket.SHUT_RDWR)
            item.close()
        for thread in self._threads:
            thread.join()

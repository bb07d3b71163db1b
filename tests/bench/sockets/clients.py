"""Minimal clients for bruit's control socket and etcd's gRPC API, with one request in flight at a time.

A gRPC library or etcd's JSON gateway would add costs that a line of JSON does not have. Both clients
therefore write their protocol directly to a socket.
"""

import json
import socket
import ssl
import struct
from abc import ABC, abstractmethod

# HTTP/2 frame types and flags (RFC 9113).
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
FRAME_HEADER_BYTES = 9
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
# The index of the newest entry in HPACK's dynamic table (RFC 7541).
NEWEST_HEADER_INDEX = 62


class Client(ABC):
    """A persistent connection. Every failed request raises an `OSError`."""

    def __init__(self, connection: socket.socket) -> None:
        self.socket = connection
        self.buffer = b""

    @abstractmethod
    def send_put(self, key: str, value: str) -> None: ...

    @abstractmethod
    def send_get(self, key: str) -> None:
        """Starts a linearizable read."""

    @abstractmethod
    def parse(self) -> bytes | None:
        """Removes the response from the buffer, if it is complete."""

    def receive(self) -> bytes | None:
        """Reads from the socket once, and returns the response if it is complete."""
        data = self.socket.recv(65536)
        if not data:
            raise ConnectionError("the server closed the connection")
        self.buffer += data
        return self.parse()

    def wait(self) -> bytes:
        while (response := self.receive()) is None:
            pass
        return response

    def close(self) -> None:
        self.socket.close()


class BruitClient(Client):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__(socket.socket(socket.AF_UNIX))
        self.socket.connect(path)
        self.socket.settimeout(timeout)

    def send_put(self, key: str, value: str) -> None:
        self.send({"do": "register_put", "key": key, "value": {"text": value}})

    def send_get(self, key: str) -> None:
        self.send({"do": "register_get", "key": key})

    def send(self, request: dict[str, object]) -> None:
        self.socket.sendall(json.dumps(request).encode() + b"\n")

    def parse(self) -> bytes | None:
        if b"\n" not in self.buffer:
            return None

        line, self.buffer = self.buffer.split(b"\n", 1)
        if "ok" not in json.loads(line):
            raise OSError(f"bruit refused the request: {line!r}")
        return line


class BruitKvClient(BruitClient):
    def send_put(self, key: str, value: str) -> None:
        self.send({"do": "kv_write", "writes": [{"key": key, "value": {"text": value}}]})


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def protobuf_field(number: int, text: str) -> bytes:
    """Encodes a field of less than 16 KiB."""
    data = text.encode()
    length = [len(data)] if len(data) < 128 else [len(data) & 127 | 128, len(data) >> 7]
    return bytes([number << 3 | 2, *length]) + data


class EtcdClient(Client):
    def __init__(self, addr: str, certificate: str, timeout: float) -> None:
        host, port = addr.split(":")
        tls = ssl.create_default_context(cafile=certificate)
        tls.set_alpn_protocols(["h2"])
        super().__init__(
            tls.wrap_socket(socket.create_connection((host, int(port)), timeout), server_hostname=host)
        )
        self.next_stream = 1
        self.method = ""
        self.message = b""

        # The large receive window makes later window updates unnecessary.
        window = frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(PREFACE + frame(SETTINGS, 0, 0, b"") + window)

    def send_put(self, key: str, value: str) -> None:
        self.send("Put", protobuf_field(1, key) + protobuf_field(2, value))

    def send_get(self, key: str) -> None:
        self.send("Range", protobuf_field(1, key))

    def send(self, method: str, message: bytes) -> None:
        headers = frame(HEADERS, END_HEADERS, self.next_stream, self.encode_headers(method))
        data = frame(DATA, END_STREAM, self.next_stream, struct.pack(">BI", 0, len(message)) + message)
        self.next_stream += 2
        self.message = b""
        self.socket.sendall(headers + data)

    def encode_headers(self, method: str) -> bytes:
        """Sends the headers in full once, and then refers to them by index, as a gRPC library does."""
        headers = {
            ":method": "POST",
            ":scheme": "https",
            ":path": f"/etcdserverpb.KV/{method}",
            ":authority": "localhost",
            "content-type": "application/grpc",
            "te": "trailers",
        }
        if method == self.method:
            first = 0x80 | NEWEST_HEADER_INDEX
            return bytes(reversed(range(first, first + len(headers))))

        self.method = method
        return "".join(
            f"\x40{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items()
        ).encode()

    def parse(self) -> bytes | None:
        while len(self.buffer) >= FRAME_HEADER_BYTES:
            end = FRAME_HEADER_BYTES + int.from_bytes(self.buffer[:3], "big")
            if len(self.buffer) < end:
                break
            kind, flags = self.buffer[3:5]
            payload = self.buffer[FRAME_HEADER_BYTES:end]
            self.buffer = self.buffer[end:]

            if kind == DATA:
                self.message += payload
            elif kind in (SETTINGS, PING) and not flags & ACK:
                self.socket.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
            elif kind in (RST_STREAM, GOAWAY):
                raise ConnectionError("etcd aborted the request")
            elif kind == HEADERS and flags & END_STREAM:
                # A failed call has only trailers, so the status does not need decoding.
                if not self.message:
                    raise OSError("etcd refused the request")
                return self.message
        return None

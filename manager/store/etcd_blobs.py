"""Implements `manager.store.Blobs` on etcd."""

from collections.abc import Mapping, Sequence

from manager.store.etcd_client import RANGE, TXN, EtcdClient
from manager.store.etcd_pb import rpc_pb2 as pb

_PAGE = 2000


class EtcdBlobs:
    def __init__(self, client: EtcdClient, directory: str) -> None:
        self._client = client
        self._prefix, self._end = f"{directory}/".encode(), f"{directory}0".encode()

    def _name(self, key: bytes) -> str:
        return key.removeprefix(self._prefix).decode(errors="replace")

    async def list(self) -> Sequence[str]:
        keys: list[str] = []
        request = pb.RangeRequest(key=self._prefix, range_end=self._end, limit=_PAGE, keys_only=True)
        while True:
            page = await self._client.call(RANGE, request, repeatable=True, attempt=self._client.timeout)
            keys += (self._name(kv.key) for kv in page.kvs)
            if not page.more:
                return keys
            request.key = page.kvs[-1].key + b"\0"

    async def read(self, keys: Sequence[str]) -> Mapping[str, bytes]:
        request = pb.TxnRequest()
        for key in keys:
            request.success.add(request_range=pb.RangeRequest(key=self._prefix + key.encode()))
        answer = await self._client.call(TXN, request, repeatable=True)
        return {self._name(kv.key): kv.value for part in answer.responses for kv in part.response_range.kvs}

    async def write(self, values: Mapping[str, bytes | None]) -> None:
        request = pb.TxnRequest()
        for name, value in values.items():
            key = self._prefix + name.encode()
            if value is None:
                request.success.add(request_delete_range=pb.DeleteRangeRequest(key=key))
            else:
                request.success.add(request_put=pb.PutRequest(key=key, value=value))
        await self._client.call(TXN, request)

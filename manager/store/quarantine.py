"""Moves a damaged record out of the store, so that the managers can keep running with all other objects."""

import asyncio
import json
import logging
from pathlib import Path
from urllib.parse import quote

from manager.store.etcd_client import MEMBER_LIST, RANGE, TXN, EtcdClient
from manager.store.etcd_pb import rpc_pb2 as pb
from manager.store.layout import Keys, prefix_end
from pyswarm.errors import Unavailable
from pyswarm.host import durable

log = logging.getLogger(__name__)


class Quarantine:
    def __init__(self, directory: Path, node_id: str) -> None:
        """`directory` gets a file for each record, which the node's health check reports."""
        self._directory = directory
        self._node_id = node_id

    async def take(self, client: EtcdClient, keys: Keys, record: pb.KeyValue) -> bool:
        """Remove a damaged record and free its name. Returns False if it has to stay, because this manager cannot run
        without it, or because another manager may have an intact copy."""
        kind, id = keys.parse(record.key)
        if kind == "cluster" or (kind, id) == ("node", self._node_id):
            return False
        witness = keys.witness(kind, id, record.mod_revision)
        if not await self._is_confirmed(client, witness):
            return False
        prefix = keys.name(kind, "")
        index = await client.call(
            RANGE, pb.RangeRequest(key=prefix, range_end=prefix_end(prefix)), repeatable=True
        )
        name_keys = [entry.key for entry in index.kvs if entry.value == id.encode()]
        subject = f"{kind} {name_keys[0].removeprefix(prefix).decode() if name_keys else id}"
        await asyncio.to_thread(self._save, f"{kind}-{id}", subject, record.value)
        request = pb.TxnRequest()
        request.compare.add(
            key=record.key, target=pb.Compare.MOD, result=pb.Compare.EQUAL, mod_revision=record.mod_revision
        )
        for key in (record.key, witness, *name_keys):
            request.success.add().request_delete_range.key = key
        request.failure.add(request_range=pb.RangeRequest(key=record.key, keys_only=True))
        answer = await client.call(TXN, request, repeatable=True)
        if not answer.succeeded and answer.responses[0].response_range.kvs:
            raise Unavailable(f"the damaged record of {subject} has just been replaced: try again")
        log.error("the record of %s was damaged, and has been moved to %s", subject, self._directory)
        return True

    async def _is_confirmed(self, client: EtcdClient, witness: bytes) -> bool:
        """Return whether this is the only manager, or another one has found the same damage. The first manager to find
        it leaves its id under the key `witness`."""
        if len((await client.call(MEMBER_LIST, pb.MemberListRequest(), repeatable=True)).members) == 1:
            return True
        earlier = (await client.call(RANGE, pb.RangeRequest(key=witness), repeatable=True)).kvs
        if earlier:
            return earlier[0].value != self._node_id.encode()
        put = pb.RequestOp(request_put=pb.PutRequest(key=witness, value=self._node_id.encode()))
        await client.call(TXN, pb.TxnRequest(success=[put]), repeatable=True)
        return False

    def _save(self, name: str, subject: str, value: bytes) -> None:
        durable.make_directory(self._directory)
        durable.write(self._directory / quote(name, safe=""), value)
        durable.write(self._directory / f"{quote(name, safe='')}.json", json.dumps(subject).encode())

"""One damaged record in a real etcd affects only its own object."""

from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from manager.keys.sealer import Sealer, new_key
from manager.store import DamagedData, Put
from manager.store.etcd import PREFIX, EtcdStore
from manager.store.etcd_client import RANGE, TXN
from manager.store.etcd_pb import rpc_pb2 as pb
from manager.store.layout import Keys
from manager.store.quarantine import Quarantine
from pyswarm.errors import Fatal, Unavailable
from pyswarm.objects import Kind
from tests.etcd_rig import Group, new_root
from tests.store_contract import service

pytestmark = pytest.mark.root


async def _overwrite(store: EtcdStore, kind: Kind, id: str, value: bytes) -> None:
    put = pb.PutRequest(key=Keys(PREFIX).object(kind, id), value=value)
    await store.client.call(TXN, pb.TxnRequest(success=[pb.RequestOp(request_put=put)]))


async def test_a_damaged_record_is_set_aside_unless_it_may_be_saved(tmp_path: Path) -> None:
    group, sealer, directory = Group(tmp_path, new_root()), Sealer(new_key()), tmp_path / "damaged"
    async with AsyncExitStack() as stack:
        stack.push_async_callback(group.close)
        quarantine = Quarantine(directory, "m1")
        store = EtcdStore((await group.first()).client(), seal=sealer, quarantine=quarantine)
        stack.push_async_callback(store.close)
        await store.commit([Put(service("intact", "db"))])
        for number, value in enumerate((b"", b"\xff\xff", b"{}", b"\x01", sealer.seal(b"cut short")[:-1])):
            await store.commit([Put(service(f"s{number}", "web"))])
            await _overwrite(store, "service", f"s{number}", value)
            assert [obj.id for obj in (await store.list()).objects] == ["intact"]
            assert (directory / f"service-s{number}").read_bytes() == value

        request = pb.RangeRequest(key=Keys(PREFIX).object("service", "intact"))
        (outdated,) = (await store.client.call(RANGE, request)).kvs
        await _overwrite(store, "service", "intact", outdated.value)
        with pytest.raises(Unavailable, match="replaced"):
            await quarantine.take(store.client, Keys(PREFIX), outdated)

        await _overwrite(store, "secret", "s", Sealer(new_key()).seal(b"intact"))
        with pytest.raises(Fatal, match="another key"):
            await store.list("secret")
        await _overwrite(store, "node", "m1", b"")
        with pytest.raises(DamagedData):
            await store.list("node")

        await group.join()
        await _overwrite(store, "task", "t", b"")
        for _ in range(2):
            with pytest.raises(DamagedData, match="task t is damaged"):
                await store.list("task")
        on_other_manager = EtcdStore(store.client, seal=sealer, quarantine=Quarantine(directory, "m2"))
        assert not (await on_other_manager.list("task")).objects

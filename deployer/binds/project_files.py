"""The part of a deploy that handles relative binds: look, decide, pack, and later send."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from compose.convert import StackSpecs
from deployer.binds import bundles, device_volumes, nodes, wording
from deployer.binds.content import Content, Reader
from deployer.binds.copying import Copy
from deployer.binds.decisions import Decision, Facts, InVolume, OnNode, decide
from deployer.binds.declared import Bind, below, binds_of
from deployer.binds.deployed import Deployed, content_path
from deployer.binds.mounts import Layout
from deployer.binds.owners import Owners
from deployer.events import BindDecided, Listener, Notice
from deployer.loading import Stack
from deployer.notes import lasting_notice
from deployer.unfetched import Unfetched
from pyswarm import sops
from pyswarm.api import KEPT_SECRET
from pyswarm.docker import human
from pyswarm.host import listed_files
from pyswarm.identity.stack_names import stack_of
from pyswarm.rules.volumes.directories import written_paths
from pyswarm.sops.keyring import MAX_BYTES
from pyswarm.specs import ServiceSpec
from pyswarm.status.note_codes import NoteCode
from pyswarm.status.notes import lasting_note
lazy from pyswarm.client import Client


@dataclass(frozen=True, slots=True)
class ProjectFiles:
    """What must reach the cluster before the stack is submitted."""

    bundles: Sequence[bundles.Bundle] = ()
    copies: Sequence[Copy] = ()


async def convert(
    client: Client, stack: Stack, running: Sequence[ServiceSpec], modes: Mapping[str, str], on_event: Listener
) -> tuple[StackSpecs, ProjectFiles]:
    """Return the stack's specs with its relative binds converted, without changing the cluster. Raises Invalid."""
    if stack.project is None:
        return stack.specs, ProjectFiles()
    specs = device_volumes.as_binds(stack.project, stack.specs, running)
    binds = binds_of(stack.project, specs, modes)
    if stack.reader is None:
        return stack.specs, ProjectFiles()
    if not binds:
        return await _with_owners(Owners(stack, {}), stack.specs, running, on_event), ProjectFiles()
    deployed = Deployed(stack.name, running, [volume.spec for volume in await client.volumes()])
    facts = await _gather(client, binds, stack.reader, deployed, on_event)
    facts = replace(facts, prefers_nodes=not stack.compose_defaults)
    if any(facts.on_nodes.get(bind.source) and not deployed.node_source(bind) for bind in binds):
        others = (
            s.spec
            for s in await client.services()
            if stack_of(s) not in ("", stack.name) and not s.pending_delete
        )
        facts = replace(facts, taken=written_paths(m for spec in others for m in spec.task.container.mounts))
    decisions = decide(facts)
    layout = Layout(facts, decisions)
    await asyncio.to_thread(_refuse_unfetched, stack.project.directory, facts, decisions, layout)

    kept: dict[str, str] = {}
    trees: dict[str, dict[str, bundles.Source]] = {}
    for root, senders in layout.senders().items():
        first = senders[0].path
        present = [bind.path for bind in senders if facts.contents[bind.path].kind != "missing"]
        # An upload may have a file without the directory around it, and must not replace that directory.
        absent = all(below(path, first) for path in present)
        if absent and (running_bundle := deployed.bundle(first, root)):
            kept[root] = running_bundle
            for path in present:
                on_event(Notice(f"{path} is not sent without the rest of {first}: add that whole directory"))
        else:
            trees[root] = {name: source for bind in senders for name, source in layout.entries(bind).items()}
    packed = await bundles.pack(client, stack.name, trees)

    copies: list[Copy] = []
    for bind in facts.binds:
        decision, bundle = decisions[bind.path], packed.get(layout.root(bind))
        sent = _size(bundle) if bundle is not None else "not here, so the deployed files are kept"
        is_new = bundle is not None and bundle.id != deployed.bundle(bind.path, layout.root(bind))
        routine = bool(running) and not is_new and layout.root(bind) not in kept
        on_event(
            BindDecided(
                bind.path, wording.describe(bind, decision, facts, sent), routine, layout.root(bind) in kept
            )
        )
        for notice in _list_notes(bind, decision, facts, layout):
            on_event(notice)
        sends_file = bundle is not None and facts.contents[bind.path].kind == "file"
        if sends_file and (warning := await asyncio.to_thread(_content_warning, bind, layout)):
            on_event(Notice(warning))
        if isinstance(decision, InVolume) and decision.copy_from:
            volume, subpath = deployed.volume_name(decision.root), content_path(bind.path, decision.root)
            copies.append(Copy(bind.path, decision.copy_from, volume, subpath))
    ids = kept | {root: bundle.id for root, bundle in packed.items()}
    owners = Owners(stack, {bind.path: (bind.source, facts.contents[bind.path]) for bind in facts.binds})
    specs = await _with_owners(owners, layout.rewrite(specs, ids), running, on_event)
    return specs, ProjectFiles(tuple(packed.values()), copies)


def _list_notes(bind: Bind, decision: Decision, facts: Facts, layout: Layout) -> list[Notice]:
    outer = layout.separated_from(bind)
    texts = {
        NoteCode.BIND_CONTENT_LEFT_OUT: wording.left_out(bind, decision, facts),
        NoteCode.BIND_SEPARATE_FROM_PARENT: wording.not_shared(bind, outer, decision, facts),
        NoteCode.BIND_STAYS_BEHIND: wording.stays_behind(bind, decision, facts),
        NoteCode.BIND_STOPS_FIRST: wording.stops_first(bind, decision),
    }
    notices = [lasting_notice(code, text, path=bind.path) for code, text in texts.items() if text]
    if text := wording.other_stacks(bind, decision, facts):
        # The stack's viewers read the stored text, and may not be allowed to see those stacks.
        stored_text = f"{bind.path} is not shared with other stacks"
        note = lasting_note(NoteCode.BIND_SEPARATE_FROM_STACKS, stored_text, path=bind.path)
        notices.append(Notice(text, note=note))
    return notices


def _content_warning(bind: Bind, layout: Layout) -> str:
    """Check the bind of a single file. Directories are not searched, to keep deploys fast."""
    source = next(iter(layout.entries(bind).values()), None)
    if isinstance(source, Path):
        with suppress(OSError), listed_files.open_file(source) as file:
            source = file.read(MAX_BYTES)
    if not isinstance(source, bytes):
        return ""
    if source.startswith(KEPT_SECRET):
        return f"{bind.path} holds a placeholder from an export, and its bind gets that text: restore the real file"
    return sops.file_warning(bind.path, source[:MAX_BYTES])


def _refuse_unfetched(
    directory: str, facts: Facts, decisions: Mapping[str, Decision], layout: Layout
) -> None:
    unfetched = Unfetched(directory, is_local=facts.is_local)
    senders = {bind.path for binds in layout.senders().values() for bind in binds}
    for bind in facts.binds:
        if bind.path in senders:
            unfetched.add_bind(bind.source, facts.contents[bind.path].entries)
        elif not (bind.mode or isinstance(decisions[bind.path], OnNode)):
            unfetched.add_bind(bind.source, {})  # an empty submodule passes for a directory for data
    unfetched.refuse()


async def _with_owners(
    owners: Owners, specs: StackSpecs, running: Sequence[ServiceSpec], on_event: Listener
) -> StackSpecs:
    specs = await asyncio.to_thread(owners.applied, specs, running)
    for notice in dict.fromkeys(owners.notices):
        on_event(notice)
    return specs


async def _gather(
    client: Client, binds: Sequence[Bind], reader: Reader, deployed: Deployed, on_event: Listener
) -> Facts:
    # `--bind PATH=files` lasts until another mode is chosen.
    binds = [
        replace(b, mode=b.mode or "files") if deployed.sends(b.path) == "everything" else b for b in binds
    ]

    def read(bind: Bind) -> Content:
        writers = [other for other in binds if other.writable]
        return reader.read(
            bind,
            may_be_data=any(below(bind.path, writer.path) is not None for writer in writers),
            without=[writer.source for writer in writers if below(writer.path, bind.path)],
            deployed=deployed.is_converted(bind.path),
        )

    undecided = [
        b.source for b in binds if reader.is_local and not b.mode and not deployed.is_converted(b.path)
    ]
    return Facts(
        binds=binds,
        contents=await asyncio.to_thread(lambda: {bind.path: read(bind) for bind in binds}),
        deployed=deployed,
        on_nodes=await nodes.probe(client, undecided, on_event),
        is_local=reader.is_local,
    )


def _size(bundle: bundles.Bundle) -> str:
    return (
        f"{bundle.files:,} file{'s' * (bundle.files != 1)}, {human.decimal_size(bundle.size)}"
        if bundle.files
        else "empty"
    )

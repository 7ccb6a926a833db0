"""Creates the handlers of all node commands, and gives each group the components that it works on."""

from node_agent.archive.container_rootfs import ContainerFiles
from node_agent.archive.files import Files
from node_agent.archive.live_files import LiveFiles
from node_agent.archive.sqlite_dumps import SqliteDumps
from node_agent.commands.after_cleanup import after_cleanup
from node_agent.commands.containers import ContainerCommands
from node_agent.commands.database_logs import DatabaseLogCommands
from node_agent.commands.databases import DatabaseCommands
from node_agent.commands.dockerd import DockerCommands
from node_agent.commands.images.handlers import image_handlers
from node_agent.commands.machine import MachineCommands
from node_agent.commands.node import NodeCommands
from node_agent.commands.paths import PathCommands
from node_agent.commands.point_files import PointFileCommands
from node_agent.commands.previews import PreviewCommands
from node_agent.commands.proxy import ProxyCommands
from node_agent.commands.reboot import RebootCommands
from node_agent.commands.run import Commands
from node_agent.commands.volumes import VolumeCommands
from node_agent.container_operations import Containers
from node_agent.disk_reserve import Reserve
from node_agent.health import as_struct
from node_agent.health.report import HealthMonitor
from node_agent.health.stalls import StallDetector
from node_agent.images.assembly import Images
from node_agent.images.transfer.direct import DirectImages
from node_agent.interfaces import Paths
from node_agent.network.manager import NetworkManager
from node_agent.node_settings import NodeSettings
from node_agent.runtime.oci import Conmon
from node_agent.sandbox.builds import SandboxedBuilds
from node_agent.sandbox.limits import BUILD_SWAP, BuildCgroups, Limits
from node_agent.task_storage.storage import Storage
from node_agent.volumes.docker_volumes import DockerVolumes
from node_agent.volumes.moves import VolumeMoves
from node_agent.worker import Worker
from pyswarm.plumbing.clock import Clock


def node_commands(
    *,
    paths: Paths,
    settings: NodeSettings,
    worker: Worker,
    runtime: Conmon,
    images: Images,
    direct_images: DirectImages,
    storage: Storage,
    moves: VolumeMoves,
    network: NetworkManager,
    reserve: Reserve,
    health: HealthMonitor,
    stalls: StallDetector,
    clock: Clock,
) -> Commands:
    """Return the node's commands. Deletions first wait for ended tasks' cleanup, and then borrow the disk reserve."""
    library, archives = images.store.library, images.transfer.archives
    docker_volumes = DockerVolumes(paths.state / "volumes", moves, storage.uses)
    container_files = ContainerFiles(paths, worker, images.for_tasks, storage)
    containers = Containers(container_files, worker, runtime, images.for_tasks, images.builds.commits)
    live_files = LiveFiles(worker.controls, runtime, moves.freezer, moves.root, clock)
    files = Files(container_files, live_files, paths.engine_socket)
    databases = DatabaseCommands(runtime, worker.tasks, SqliteDumps(container_files, files), clock)
    handlers = (
        image_handlers(images, paths, direct_images, network, worker.tasks_per_image),
        SandboxedBuilds(
            paths,
            library,
            archives,
            images.collection.budget,
            images.collection.directories,
            network,
            BuildCgroups(runtime.layout, paths.cgroup_parent, runtime.uses_systemd),
            Limits(memory=runtime.oom_scale.memory // 2, swap=BUILD_SWAP),
            images.builds.node,
            clock,
        ).handlers(),
        VolumeCommands(storage, moves, worker.removal, worker.tasks, databases).handlers(),
        PointFileCommands(moves, storage.uses.kept, worker.tasks).handlers(),
        databases.handlers(),
        DatabaseLogCommands(paths.state / "volumes", moves, runtime, worker.tasks, clock).handlers(),
        PreviewCommands(
            worker, storage, library, images.collection.directories, paths.state / "sandboxes"
        ).handlers(),
        PathCommands(moves, storage.disks, storage.uses.kept).handlers(),
        DockerCommands(paths.state, library, archives, docker_volumes).handlers(),
        MachineCommands(
            library,
            images.store.listing,
            images.collection.cleaner,
            images.collection.collector,
            storage,
            lambda request: [*map(as_struct, stalls.findings), *health.examine(request)],
        ).handlers(),
        NodeCommands(settings.current, settings.save, network).handlers(),
        RebootCommands(lambda: settings.current).handlers(),
        ProxyCommands(paths.access_log).handlers(),
        ContainerCommands(
            storage,
            files,
            containers,
            runtime.kill,
            worker.controls.restart,
            worker.controls.set_stop_options,
        ).handlers(),
    )
    with_reserve = map(reserve.lend_to, handlers)
    return Commands(*(after_cleanup(each, worker.wait_for_cleanup) for each in with_reserve))

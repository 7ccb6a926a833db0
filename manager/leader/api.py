"""Binds each gRPC method that the leader serves to its handler.

To add a method, declare it in `pyswarm.api.methods` and bind it here; the leader does not start while one is unbound.
Every method also needs a row in `tests/unit/access/table.py`."""

from manager.cluster.backup_handlers import BackupService
from manager.cluster.handlers import ClusterService
from manager.control.image_removals import ImageRemovals
from manager.control.objects import ObjectService
from manager.control.risks import RiskService
from manager.control.staging import Stager
from manager.data.backups.catalog import RestorePointCatalog
from manager.domains.certificates.handlers import DomainService
from manager.domains.dns_records.handlers import DnsService
from manager.domains.visits import VisitService
from manager.history.usage_handlers import UsageService
from manager.keys.ca import CAService
from manager.leader.parts import LeaderParts
from manager.nodes.disk_survey import DiskSurvey
from manager.nodes.handlers import DrainService, RebootService
from manager.notifications.handlers import ChannelService
from manager.raft.role_manager import RoleManager
from manager.releases.copies.handlers import CopyService
from manager.releases.git.handlers import GitService
from manager.releases.handlers.deploys import DeployService
from manager.releases.handlers.pinning import ImagePinning
from manager.releases.handlers.previews import PreviewService
from manager.releases.handlers.release_logs import ReleaseLogService
from manager.releases.handlers.revisions import RevisionService
from manager.releases.restores.handlers import RestoreService
from manager.releases.restores.refresh_handlers import RefreshService
from manager.stacks.closing_requests import ClosingService
from manager.stacks.maintenance_requests import MaintenanceService
from manager.stacks.stack_keys import StackKeyService
from manager.stacks.variables import VariableService
from manager.users.handlers import UserService
from manager.users.sso_handlers import SsoService
from pyswarm.api import methods
from pyswarm.transport.handlers import Handlers, bind


def control_handlers(parts: LeaderParts) -> Handlers:
    """Return the Control service. Serve it behind an `Authorizer`, which checks the role that each method needs."""
    controller, clock, permissions, factory = parts.controller, parts.clock, parts.permissions, parts.factory
    dispatcher, supervisor, follower, history = (
        parts.dispatcher,
        parts.supervisor,
        parts.follower,
        parts.history,
    )
    pinning = ImagePinning(controller, permissions, parts.images)
    cluster = ClusterService(controller, permissions, factory, parts.info)
    disk_survey = DiskSurvey(controller, parts.inventory, dispatcher.usage_history)
    objects = ObjectService(
        controller,
        clock,
        permissions,
        factory,
        parts.info,
        pinning,
        parts.inventory,
        disk_survey,
        parts.withholding,
        parts.volume_remover,
    )
    deploys = DeployService(
        controller,
        clock,
        permissions,
        factory,
        pinning,
        supervisor,
        dispatcher.broker,
        parts.info.node_id,
        follower.preparations,
        parts.checkpoints,
    )
    revisions = RevisionService(
        controller, clock, permissions, factory, supervisor, follower, parts.inventory
    )
    release_logs = ReleaseLogService(controller, factory, clock, supervisor, follower, history.releases)
    git = GitService(controller, factory, clock, follower)
    variables = VariableService(controller, factory, clock, follower.check_soon)
    backups = BackupService(controller, permissions, factory, dispatcher.broker, parts.info)
    image_removals = ImageRemovals(controller, permissions, parts.inventory, parts.streams)
    stager = Stager(permissions, objects, deploys, revisions, variables, backups, git, cluster)
    risks = RiskService(controller, factory, stager, pinning, disk_survey, image_removals)
    catalog = RestorePointCatalog(controller, permissions, factory, dispatcher.broker)
    restores = RestoreService(
        controller,
        clock,
        permissions,
        factory,
        dispatcher.broker,
        catalog,
        parts.inventory,
        supervisor,
        parts.locks,
        parts.info.node_id,
    )
    refreshes = RefreshService(controller, clock, permissions, factory, dispatcher.broker, catalog)
    copies = CopyService(controller, clock, permissions, factory, pinning, catalog, dispatcher.broker)
    previews = PreviewService(controller, permissions)
    channels = ChannelService(controller, factory)
    usage = UsageService(controller, permissions, dispatcher.stats, dispatcher.usage_history)
    domains = DomainService(controller, clock, dispatcher.proxies, factory.seal)
    drains = DrainService(dispatcher.confirm_routes, parts.image_keeper)
    dns = DnsService(controller, clock, permissions, factory)
    sso = SsoService(controller, clock, permissions, factory)
    users = UserService(controller, clock, permissions)
    return Handlers(
        "Control",
        bind(methods.INFO, cluster.info),
        bind(methods.JOIN_TOKENS, cluster.join_tokens),
        bind(methods.ISSUE_CLIENT, cluster.issue_client),
        bind(methods.ROTATE_CA, cluster.rotate_ca),
        bind(methods.UNLOCK_KEY, cluster.unlock_key),
        bind(methods.LIST, objects.list),
        bind(methods.GET, objects.get),
        bind(methods.CREATE, objects.create),
        bind(methods.UPDATE, objects.update),
        bind(methods.REMOVE, objects.remove),
        bind(methods.REPLACE_DATA, objects.replacement),
        bind(methods.REBOOT_NODES, RebootService(controller, permissions, parts.images.ask_node).reboot),
        bind(methods.DEPLOY, deploys.deploy),
        bind(methods.ABANDON_DEPLOY, deploys.abandon_deploy),
        bind(methods.REMOVE_STACK, deploys.remove_stack),
        bind(methods.UPLOAD_BUNDLE, parts.bundles.upload),
        bind(methods.REVISIONS, revisions.revisions),
        bind(methods.GET_REVISION, revisions.get_revision),
        bind(methods.RESTORE_POINTS, catalog.restore_points),
        bind(methods.PLAN_RESTORE, restores.plan),
        bind(methods.DOWNLOAD, restores.download),
        bind(methods.PLAN_REFRESH, refreshes.plan),
        bind(methods.COPY_VOLUMES, refreshes.copy),
        bind(methods.ROLLBACK_STACK, revisions.rollback_stack),
        bind(methods.CANCEL_RELEASE, revisions.cancel_release),
        bind(methods.GET_RELEASE_LOG, release_logs.read),
        bind(methods.BUILDS, parts.builds.builds),
        bind(methods.GIT_SOURCES, git.sources),
        bind(methods.CONNECT_GIT, git.connect),
        bind(methods.PLAN_GIT, git.plan),
        bind(methods.CHANGE_GIT, git.change),
        bind(methods.GIT_WEBHOOK_KEY, git.webhook_key),
        bind(methods.GIT_WEBHOOK, git.webhook),
        bind(methods.VARIABLES, variables.variables),
        bind(methods.GENERATE_VARIABLES, variables.generate),
        bind(methods.PASS_VARIABLES, variables.pass_on),
        bind(methods.CHANGE_VARIABLES, variables.change),
        bind(methods.CHECK_VARIABLES, variables.check_change),
        bind(methods.CHECK_RISKS, risks.check),
        bind(methods.CHECK_RESTORE, variables.check_restore),
        bind(methods.STACK_KEY, StackKeyService(controller, factory, clock).stack_key),
        bind(methods.PREVIEWS, previews.previews),
        bind(methods.OPEN_PREVIEW, previews.open),
        bind(methods.COPY_STACK, copies.copy),
        bind(methods.ALLOW_IN_PREVIEWS, previews.allow),
        bind(methods.SET_UP_BACKUPS, backups.set_up),
        bind(methods.BACK_UP_IMAGES, backups.back_up_images),
        bind(methods.SEND_STATE, backups.send_state),
        bind(methods.CHANNELS, channels.channels),
        bind(methods.ADD_CHANNEL, channels.add),
        bind(methods.REMOVE_CHANNEL, channels.remove),
        bind(methods.TEST_CHANNEL, channels.test),
        bind(methods.EVENTS, parts.events.stream),
        bind(methods.LOGS, parts.streams.logs),
        bind(methods.EXEC, parts.streams.exec),
        bind(methods.COMMAND, image_removals.command),
        bind(methods.FAILURES, history.failures),
        bind(methods.PAST_USAGE, history.past_usage),
        bind(methods.FIGURES, usage.figures),
        bind(methods.STATS, usage.stats),
        bind(methods.PATHS, parts.data_path.paths),
        bind(methods.DOMAINS, domains.domains),
        bind(methods.DOMAIN_CA, domains.domain_ca),
        bind(methods.RENEW_CERTIFICATE, domains.renew_certificate),
        bind(
            methods.MAINTENANCE, MaintenanceService(controller, permissions, dispatcher.proxies).maintenance
        ),
        bind(methods.SWITCH_STACK, ClosingService(controller, permissions).switch),
        bind(methods.CONFIRM_ROUTES, drains.confirm_routes),
        bind(methods.NODE_IMAGES, drains.node_images),
        bind(methods.DNS, dns.status),
        bind(methods.SET_UP_DNS, dns.set_up),
        bind(methods.TAKE_OVER_DNS_NAME, dns.take_over),
        bind(methods.USERS, users.users),
        bind(methods.SAVE_USER, users.save_user),
        bind(methods.REMOVE_USER, users.remove_user),
        bind(methods.SET_PASSWORD, users.set_password),
        bind(methods.SIGN_IN, users.sign_in),
        bind(methods.SET_UP_SSO, sso.set_up),
        bind(methods.BEGIN_SSO, sso.begin),
        bind(methods.FINISH_SSO, sso.finish),
        bind(methods.VISIT, VisitService(controller, clock, factory.unseal).visit),
        bind(methods.SIGN_OUT, users.sign_out),
        bind(methods.RENEW_SESSION, users.renew_session),
    )


def dispatcher_handlers(parts: LeaderParts) -> Handlers:
    dispatcher = parts.dispatcher
    return Handlers(
        "Dispatcher",
        bind(methods.SESSION, dispatcher.session),
        bind(methods.HEARTBEAT, dispatcher.heartbeat),
        bind(methods.WATCH_ASSIGNMENTS, dispatcher.watch_assignments),
        bind(methods.UPDATE_STATUS, dispatcher.update_status),
        bind(methods.LEAVE, dispatcher.leave),
        bind(methods.HELD_VOLUMES, dispatcher.held_volumes),
        bind(methods.HELD_IMAGES, DrainService(dispatcher.confirm_routes, parts.image_keeper).held_images),
        bind(methods.WITHDRAW, dispatcher.withdraw),
        bind(methods.LISTEN, dispatcher.listen),
        bind(methods.ANSWER, dispatcher.answer),
        bind(methods.FETCH_BUNDLE, dispatcher.fetch_bundle),
        bind(methods.FETCH_IMAGE, dispatcher.fetch_image),
        bind(methods.DOCKER_SOCKET, dispatcher.docker_socket),
    )


def ca_handlers(ca: CAService) -> Handlers:
    return Handlers(
        "CA",
        bind(methods.GET_ROOT_CA, ca.get_root_ca),
        bind(methods.ISSUE, ca.issue),
        bind(methods.RENEW, ca.renew),
    )


def raft_handlers(roles: RoleManager) -> Handlers:
    return Handlers("Raft", bind(methods.JOIN, roles.join))

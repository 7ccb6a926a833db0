"""Prepares the routines' apps for the failures. They have no health checks, a domain each, and a crowd of readers."""

from tests.e2e.cluster import until
from tests.routines import daily_work, servers
from tests.routines.lab import DEADLINE, Lab
from tests.routines.playing import in_projects
from tests.routines.shells import Project, Team
from tests.routines.visitors import Crowd

CHANNEL = "team"
"""The name of the channel that is judged, and of its mailbox. It gets all topics."""
UPLOADS = "/srv/uploads"
"""The blog's uploads are on a small disk of their own."""
_PAGES_WITH_BUGS = """
urlpatterns += [
    path("broken", lambda request: 1 / 0),
    path("export", lambda request: HttpResponse(b"x" * 2**30)),
]
"""


def data_server(lab: Lab) -> str:
    """Return the server with all services that have data. The first manager is on another."""
    return lab.servers[-1]


def label_for(app: str) -> str:
    """Return the node label that keeps an app's data on the data server."""
    return f"{app}-data"


def set_up(lab: Lab) -> None:
    """Install the cluster, and deploy the apps for the first time."""
    team = Team(lab)
    servers.set_up(team)
    labels = " ".join(f"--label-add {label_for(app.name)}=true" for app in lab.apps)
    team.run(f"pyswarm node update {labels} {data_server(lab)}")
    in_projects(_deploy_first)(team)
    _admit_crowds(team)


def take_over(lab: Lab) -> None:
    """Continue with apps that routines have deployed. Their data stays where it is."""
    team = Team(lab)
    for project in team.projects:
        lab.browser.call(project.app.close_to_visitors())
        _add_weak_spots(project)
        project.deploy()
    _admit_crowds(team)


def _deploy_first(project: Project) -> None:
    app = project.app
    with app.editing() as file:
        for name in app.records_need:
            constraint = f"node.labels.{label_for(app.name)} == true"
            file["services"][name]["deploy"] = {"placement": {"constraints": [constraint]}}
    if app.name == "blog":
        _add_uploads_disk(project)
    _add_weak_spots(project)
    daily_work.add_domain(project)
    project.lab.browser.call(app.install())


def _add_uploads_disk(blog: Project) -> None:
    image = blog.lab.site.share / "uploads.ext4"
    blog.lab.machine(data_server(blog.lab)).run(
        "sh",
        "-ec",
        f"mkfs.ext4 -q -m 0 -N 16384 {image} 256M; mkdir -p {UPLOADS};"
        f"echo '{image} {UPLOADS} ext4 loop 0 0' >> /etc/fstab; mount {UPLOADS}; chown www-data {UPLOADS}",
    )
    with blog.app.editing() as file:
        file["services"]["wordpress"]["volumes"].append(f"{UPLOADS}:/var/www/html/wp-content/uploads")


def _add_weak_spots(project: Project) -> None:
    """Each page of the chat needs its database. The shop gets a memory limit, and two pages that nobody reads yet."""
    app = project.app
    if app.name == "chat":
        with app.editing() as file:
            file["services"]["web"]["environment"]["COUNT_VISITS"] = "yes"
    if app.name == "shop":
        urls = "app/shop/urls.py"
        app.write(urls, project.lab.laptop.read(app.directory / urls) + _PAGES_WITH_BUGS)
        with app.editing() as file:
            file["services"]["web"]["deploy"]["resources"] = {"limits": {"memory": "200M"}}


def _admit_crowds(team: Team) -> None:
    lab = team.lab
    for project in team.projects:
        project.wait_for_answer(project.app.add_record, "a write succeeds")
        lab.browser.call(project.app.open_to_visitors(Crowd))
    until(lambda: lab.state().is_settled(), "all replicas run", DEADLINE)
    team.run("pyswarm notification rm ops developers")
    team.run(f"pyswarm notification add {CHANNEL} '{lab.mailboxes.url(CHANNEL)}'")

"""The commands that a node's agent accepts: one class per command, with its arguments and result type.

`pyswarm.remote.node_client.ask` sends a command in a `NodeCommand` message. The message holds the command's name (the
class attribute `verb`) and, as JSON, the fields that differ from their defaults. Verbs and field names must not change,
because clients and agents of other versions rely on them."""

from pyswarm.api.node_commands.backups import *
from pyswarm.api.node_commands.builds import *
from pyswarm.api.node_commands.containers import *
from pyswarm.api.node_commands.database_logs import *
from pyswarm.api.node_commands.databases import *
from pyswarm.api.node_commands.images import *
from pyswarm.api.node_commands.migration import *
from pyswarm.api.node_commands.node import *
from pyswarm.api.node_commands.paths import *
from pyswarm.api.node_commands.point_files import *
from pyswarm.api.node_commands.request import *
from pyswarm.api.node_commands.upgrades import *
from pyswarm.api.node_commands.volumes import *

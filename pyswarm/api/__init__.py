"""The gRPC contract: every message that is not a stored object, and `METHODS`, which lists each gRPC method with the
roles that may call it.

`proto/pyswarm/v1/api.proto` mirrors this package, and a test checks that they agree. `proto/generate.py` writes that
file and keeps its field numbers stable. `pyswarm.transport.rpc` builds servers and clients from `METHODS`, so no method
can exist without a list of permitted roles."""

from pyswarm.api.backups import *
from pyswarm.api.builds import *
from pyswarm.api.bundles import *
from pyswarm.api.control import *
from pyswarm.api.copies import *
from pyswarm.api.dispatcher import *
from pyswarm.api.dns import *
from pyswarm.api.domains import *
from pyswarm.api.drains import *
from pyswarm.api.git import *
from pyswarm.api.history import *
from pyswarm.api.membership import *
from pyswarm.api.methods import METHOD as METHOD
from pyswarm.api.methods import METHODS as METHODS
from pyswarm.api.methods import Method as Method
from pyswarm.api.methods import Role as Role
from pyswarm.api.notifications import *
from pyswarm.api.paths import *
from pyswarm.api.previews import *
from pyswarm.api.reboots import *
from pyswarm.api.refreshes import *
from pyswarm.api.releases import *
from pyswarm.api.replacements import *
from pyswarm.api.restore_points import *
from pyswarm.api.restores import *
from pyswarm.api.risks import *
from pyswarm.api.streams import *
from pyswarm.api.usage import *
from pyswarm.api.users import *
from pyswarm.api.variables import *
from pyswarm.objects import Assignments as Assignments

"""The gRPC contract: every message that is not a stored object, and the table of methods with the roles that may call
them.

`proto/pyswarm/v1/api.proto` mirrors this package; `proto/generate.py` keeps field numbers stable, and a test keeps the
two equal. `pyswarm.transport.rpc` builds servers and clients from `METHODS`, so no method can exist without an entry in
the table of roles."""

from pyswarm.api.builds import *
from pyswarm.api.control import *
from pyswarm.api.dispatcher import *
from pyswarm.api.domains import *
from pyswarm.api.git import *
from pyswarm.api.membership import *
from pyswarm.api.methods import *
from pyswarm.api.notifications import *
from pyswarm.api.releases import *
from pyswarm.api.streams import *
from pyswarm.api.usage import *
from pyswarm.api.users import *

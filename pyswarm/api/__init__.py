"""The gRPC contract: every message that is not an object, and the table of methods with who may call them.

`proto/pyswarm/v1/api.proto` mirrors this package (`proto/generate.py` keeps numbers stable and a test holds
both equal); servers and clients are built from `METHODS` by `pyswarm.transport.rpc`, so a method without a row in the
table of roles cannot exist.
"""

from pyswarm.api.control import *
from pyswarm.api.dispatcher import *
from pyswarm.api.membership import *
from pyswarm.api.methods import *
from pyswarm.api.streams import *
from pyswarm.api.usage import *
from pyswarm.api.users import *

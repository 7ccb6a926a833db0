"""The `pyswarm secret` commands, which are implemented in `cli.commands.secret_config`."""

from cli.commands import secret_config
from cli.output import pretty
from engine_api import structs
from pyswarm.objects import Secret

secret = secret_config.group(secret_config.Noun("secret", Secret, structs.secret, pretty.secret))

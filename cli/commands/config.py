"""The `pyswarm config` commands, which are implemented in `cli.commands.secret_config`."""

from cli.commands import secret_config
from cli.output import pretty
from engine_api import structs
from pyswarm.objects import Config

config = secret_config.group(secret_config.Noun("config", Config, structs.config, pretty.config))

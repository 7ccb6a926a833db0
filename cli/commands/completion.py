"""`pyswarm completion`: prints the script that a shell loads for tab completion."""

import click
lazy from click.shell_completion import get_completion_class


@click.command()
@click.argument("shell", type=click.Choice(("bash", "zsh", "fish")))
def completion(shell: str) -> None:
    """Print the completion script for a shell.

    \b
    bash:  pyswarm completion bash > /etc/bash_completion.d/pyswarm
    zsh:   pyswarm completion zsh > "${fpath[1]}/_pyswarm"
    fish:  pyswarm completion fish > ~/.config/fish/completions/pyswarm.fish"""
    found = get_completion_class(shell)
    assert found is not None, "click supports every shell offered"
    root = click.get_current_context().find_root().command
    click.echo(found(root, {}, "pyswarm", "_PYSWARM_COMPLETE").source())

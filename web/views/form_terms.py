"""Words the leader's advice about a deploy for the browser, whose forms have fields where the CLI has flags."""

import re

_FIELDS = {
    "--prune": "the option “Remove services”",
    "--follow": "the option “Deploy each new commit”",
    "--privileged": "the option “Allow access”",
    "--previews": "the field “Branches that get a preview”",
    "--ref": "the field “Branch, tag or commit”",
    "--path": "the field “Directory”",
    "--git-secret NAME": "the field “Token or SSH key”",
    "--git-secret": "the field “Token or SSH key”",
}
_COMMAND_OR_FLAG = re.compile(rf"`[^`]*`|(?<!\S)(?:{'|'.join(_FIELDS)})(?![\w=-])")


def with_form_terms(text: str) -> str:
    """Name the forms' fields in place of flags. A whole command in backticks stays as it is."""
    return _COMMAND_OR_FLAG.sub(lambda match: _FIELDS.get(match[0], match[0]), text)

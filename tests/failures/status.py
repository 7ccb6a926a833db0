"""Reads the problems out of `pyswarm status`. Does no I/O."""

import json

from tests.failures.evidence import Finding

COMMAND = "pyswarm status --format json"
_UNWELL = ("warning", "unhealthy")


def parse_findings(code: int, output: str) -> list[Finding]:
    """Return what the command has found. Its output may have warnings around the JSON."""
    if code != 0:
        return [Finding(None, "status fails", " ".join(output.split()))]
    overview, _ = json.JSONDecoder().raw_decode(output, output.index('{"outcome"'))
    findings = [
        Finding(None, problem["about"], problem["cause"])
        for problem in overview["problems"]
        if problem["level"] in _UNWELL
    ]
    for stack in overview["stacks"]:
        states = {service["name"]: service["state"] for service in stack["services"]}
        for problem in stack["problems"]:
            if problem["level"] in _UNWELL:
                state = states.get(problem["about"], stack["state"])
                findings.append(Finding(stack["name"], problem["about"], f"{state}: {problem['cause']}"))
    return findings

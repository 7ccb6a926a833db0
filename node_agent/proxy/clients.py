"""Generates the frontend rules that identify a request's visitor. Does no I/O."""

from __future__ import annotations


def forwarding_headers() -> tuple[str, ...]:
    return (
        "http-request del-header Forwarded",
        "http-request del-header X-Forwarded-Prefix",
        "http-request del-header X-Forwarded-Port",
        "http-request set-header X-Forwarded-For %[src]",
        "http-request set-header X-Real-IP %[src]",
        "http-request set-header X-Forwarded-Proto %[so_name]",
        "http-request set-header X-Forwarded-Host %[req.fhdr(host)]",
    )

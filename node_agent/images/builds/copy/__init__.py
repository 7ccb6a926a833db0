"""Executes COPY, ADD and WORKDIR by the rules of BuildKit's fsutil/copy, and hashes the files that a step reads.

All calls block. Sources and targets are untrusted, but private: nothing else changes them meanwhile. So it is enough to
resolve each name once with `paths.resolve`, and to follow no link below it. A context that others can change is first
copied, by `contexts.copy_context`.
"""

"""Removes the names that `compose config` has derived from the project's name."""

from compose.importing.document import Document, pairs


def remove_derived_names(document: Document) -> None:
    """With such a name, a second stack from the same file would share the object with the first."""
    project = document.data.get("name")
    for kind in ("networks", "volumes", "secrets", "configs"):
        for key, definition in pairs(document.data.get(kind)).items():
            settings = pairs(definition)
            derived = key if settings.get("external") else f"{project}_{key}"
            if project and isinstance(definition, dict) and settings.get("name") == derived:
                del document.data[kind][key]["name"]
                if kind == "volumes" and not settings.get("external"):
                    document.note(
                        f"volumes.{key}",
                        f"only stack {project} has the data of {derived}; any other starts empty",
                    )

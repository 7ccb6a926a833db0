"""Converting buildah's transfer progress to Docker's format."""

from engine_api.routes.registry import PULL, PUSH, Layers


def test_progress_of_a_layer_transfer() -> None:
    layers = Layers(PULL)
    output = (
        "Getting image source signatures",
        "Copying blob d9b802f8962f [--------------] 0.0b / 150.0MiB",
        "Copying blob d9b802f8962f [===>----------] 37.5MiB / 150.0MiB | 12.0 MiB/s",
        "Copying blob 5b30570ed46a skipped: already exists",
        "Copying blob d9b802f8962f done",
        "Copying config 406719e2a4 done",
    )
    converted = [line for text in output if (line := layers.line(text)) is not None]
    assert [(line["id"], line["status"]) for line in converted] == [
        ("d9b802f8962f", "Pulling fs layer"),
        ("d9b802f8962f", "Downloading"),
        ("5b30570ed46a", "Already exists"),
        ("d9b802f8962f", "Pull complete"),
    ]
    assert converted[1]["progressDetail"] == {"current": 39321600, "total": 157286400}
    assert converted[1]["progress"] == f"[{'=' * 12}>{' ' * 37}]   39.3MB/157MB"
    assert layers.rest() == []


def test_progress_from_a_buildah_that_reports_no_byte_counts() -> None:
    layers = Layers(PUSH)
    first = layers.line("Copying blob sha256:d9b802f8962f0a1b")
    assert first == {"status": "Preparing", "progressDetail": {}, "id": "d9b802f8962f"}
    assert [line["status"] for line in layers.rest()] == ["Pushed"]

"""Finds the services that could no longer start after an image's removal."""

from collections.abc import Iterator

from manager.core.staged import Staged
from pyswarm.docker import human
from pyswarm.objects import Reason
from pyswarm.status.risks import RiskCode, new_risk


def find_last_copies(staged: Staged) -> Iterator[Reason]:
    for image in staged.disks.removed_images:
        for service in staged.view.services():
            if image in service.spec.task.container.images and not service.pending_delete:
                name, tag = service.spec.name, human.image(image)
                text = (
                    f"service {name} could not start again, because no other node and no registry has its image {tag}. "
                    "First remove the service, or deploy it with another image"
                )
                yield new_risk(RiskCode.LAST_IMAGE_COPY, text, service=name, image=image)

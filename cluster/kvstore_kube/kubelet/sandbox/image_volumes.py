"""Volumes that show the files of an OCI image.

Such a volume is a symlink into the image store, so a pod keeps its image if the name moves on.
"""

import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from kvstore_kube.kube_api.objects import JsonObject, list_at, string_at
from kvstore_kube.kubelet.oci.pulls import Pulls
from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig
from kvstore_kube.kubelet.sandbox.container_config import PodFacts


def link(facts: PodFacts, pulls: Pulls | None) -> None:
    """Get the images of a pod's volumes.

    Raises:
        CannotStart: one is still being pulled (`Pulling`), or is not available.
    """
    for place, source in _sources(facts).items():
        if place.is_symlink():
            continue
        if pulls is None:
            text = f'volume "{place.name}": this node cannot pull OCI images'
            raise CannotStart("CreateContainerConfigError", text)
        wanted = {"image": source.get("reference"), "imagePullPolicy": source.get("pullPolicy")}
        image = pulls.image(facts.pod, {"name": f"volume {place.name}", **wanted}).directory
        place.parent.mkdir(exist_ok=True)
        with suppress(FileExistsError):  # another volume of the pod has this image
            (image / "users" / string_at(facts.pod, "metadata", "uid")).symlink_to(
                place.parent.resolve()
            )
        place.symlink_to(image / "rootfs")


def protected(config: ContainerConfig, facts: PodFacts) -> ContainerConfig:
    """Make the mounts of images read-only: all pods share their files.

    Raises:
        CannotStart: an image lacks a `subPath`, which must not be created in it.
    """
    read_only = list(config.read_only)
    for place in _sources(facts):
        for path, source in config.mounts.items():
            if Path(source).is_relative_to(place):
                if not Path(source).exists():
                    text = f'volume "{place.name}" has no "{os.path.relpath(source, place)}"'
                    raise CannotStart("CreateContainerConfigError", text)
                read_only.append(path)
    return replace(config, read_only=read_only)


def _sources(facts: PodFacts) -> dict[Path, JsonObject]:
    volumes = list_at(facts.pod, "spec", "volumes")
    return {
        Path(facts.mounts[volume["name"]]): volume["image"]
        for volume in volumes
        if "image" in volume
    }

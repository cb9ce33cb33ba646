"""Builds the last stage of deploy/Dockerfile in a folder, without compiling Ferry."""

import json
import os
import shlex
import subprocess
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


@dataclass
class Image:
    """A root directory, and the settings with which an engine starts it."""

    root: Path
    user: str = "0:0"
    env: dict[str, str] = field(default_factory=dict)
    volumes: list[str] = field(default_factory=list)
    entrypoint: list[str] = field(default_factory=list)
    cmd: list[str] = field(default_factory=list)
    workdir: str = "/"
    stop_signal: str = "SIGTERM"


def stages() -> list[list[tuple[str, str]]]:
    """Returns the instructions of each stage of the Dockerfile, with their arguments."""
    lines = (REPOSITORY / "deploy/Dockerfile").read_text().splitlines()
    text = "\n".join(line for line in lines if line and not line.startswith("#"))
    found: list[list[tuple[str, str]]] = []
    for line in text.replace("\\\n", " ").splitlines():
        instruction, arguments = line.split(maxsplit=1)
        if instruction == "FROM":
            found.append([])
        found[-1].append((instruction, arguments))
    return found


def build(folder: Path) -> Image:
    """Builds the image below `folder`. Fails on an instruction that it cannot play."""
    first, *_, last = stages()
    stage = folder / "build"
    _run_build_stage(first, stage)
    image = Image(folder / "root")
    image.root.mkdir()
    for instruction, arguments in last:
        match instruction, shlex.split(arguments):
            case ("FROM", ["scratch"]) | ("EXPOSE", _):
                pass
            case "COPY", ["--from=build", source, target]:
                copy = ["cp", "--archive", "--link", "--no-target-directory"]
                subprocess.run([*copy, f"{stage}{source}", f"{image.root}{target}"], check=True)
            case "USER", [user]:
                image.user = user
            case "ENV", pairs:
                image.env.update(pair.split("=", 1) for pair in pairs)
            case "VOLUME", paths:
                image.volumes += paths
            case "WORKDIR", [path]:
                image.workdir = path
            case "STOPSIGNAL", [name]:
                image.stop_signal = name
            case "ENTRYPOINT", _:
                image.entrypoint = json.loads(arguments)
            case "CMD", _:
                image.cmd = json.loads(arguments)
            case _:
                raise NotImplementedError(f"{instruction} {arguments}")
    return image


def _run_build_stage(instructions: list[tuple[str, str]], stage: Path) -> None:
    """Runs the steps that assemble the image, with their absolute paths below `stage`."""
    for instruction, arguments in instructions:
        if instruction != "RUN" or arguments.startswith("apt-get "):
            continue
        words = [f"{stage}{word}" if word[0] == "/" else word for word in arguments.split()]
        match words:
            case ["scripts/package", "--only", "tarball", "--to", target]:
                _package(Path(target))
            case ["deploy/image-root", *_]:
                subprocess.run(" ".join(words), shell=True, cwd=REPOSITORY, check=True)
            case _:
                raise NotImplementedError(f"RUN {arguments}")


def _package(folder: Path) -> None:
    """Replaces scripts/package with FERRY_TARBALL, or with a tarball of FERRY_BIN."""
    folder.mkdir(parents=True)
    name = "ferry-0.0.0-linux-test"
    tarball = folder / f"{name}.tar.gz"
    if real := os.environ.get("FERRY_TARBALL"):
        tarball.symlink_to(Path(real).resolve(strict=True))
        return
    # Compression would take seconds, and tar recognises the format by the content.
    with tarfile.open(tarball, "w", dereference=True) as archive:
        archive.add(os.environ["FERRY_BIN"], f"{name}/bin/ferry")
        for licence in ["copyright", "LICENSE", "third-party-licenses.txt"]:
            archive.addfile(tarfile.TarInfo(f"{name}/share/doc/ferry/{licence}"))

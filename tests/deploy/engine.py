"""Podman, which builds the image, and serves the API of Docker to `docker` and Compose."""

import os
import re
import tarfile

from sandbox import FOLDER, PROGRAMS, REPOSITORY, sh, start, succeeds, wait_for

HOME = FOLDER / ".config/containers"
CGROUP = f"/{FOLDER.name}-podman"
SETTINGS = f"""
[containers]
log_driver = "k8s-file"
init_path = "{PROGRAMS}/bin/catatonit"
seccomp_profile = "{PROGRAMS}/share/containers/seccomp.json"
[network]
network_backend = "netavark"
firewall_driver = "nftables"
network_config_dir = "{HOME}/networks"
default_subnet = "10.89.0.0/24"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
runtime = "{PROGRAMS}/bin/runc"
conmon_path = ["{PROGRAMS}/bin/conmon"]
helper_binaries_dir = ["{PROGRAMS}/lib/podman", "{PROGRAMS}/bin"]
compat_api_enforce_docker_hub = false
"""


def prepare():
    """Configures Podman and the command `docker` for this process and its children."""
    (HOME / "cli-plugins").mkdir(parents=True)
    (HOME / "cli-plugins/docker-compose").symlink_to(PROGRAMS / "bin/docker-compose")
    (HOME / "policy.json").symlink_to(PROGRAMS / "etc/containers/policy.json")
    (HOME / "containers.conf").write_text(SETTINGS)
    storage = (
        f'[storage]\ndriver = "overlay"\ngraphroot = "{HOME}/storage"\nrunroot = "/run/podman"'
    )
    (HOME / "storage.conf").write_text(storage)
    os.environ.update(
        CONTAINERS_CONF=f"{HOME}/containers.conf",
        CONTAINERS_STORAGE_CONF=f"{HOME}/storage.conf",
        DOCKER_CONFIG=str(HOME),
        DOCKER_HOST="unix:///run/docker.sock",
        PODMAN_IGNORE_CGROUPSV1_WARNING="1",
    )
    # Podman keeps a cache there.
    sh("mkdir -p /var/lib/containers && mount -t tmpfs tmpfs /var/lib/containers")


def serve():
    """Starts the API. Without systemd, Podman also needs someone who runs the health checks."""
    start("podman", "exec podman system service --time 0 $DOCKER_HOST")
    wait_for("Podman", lambda: succeeds("docker version"))
    starting = "podman ps --quiet --filter health=starting"
    checks = f"for it in $({starting}); do podman healthcheck run $it || true; done"
    return start("health", f"while sleep 1; do {checks}; done")


def build(tag, ferry, tarball=None):
    """Builds the last stage. The first needs a base image, so only its last step runs, here."""
    stage = FOLDER / f"stage-{tag.replace('/', '-')}"
    (stage / "out").mkdir(parents=True)
    name = "ferry-0.0.0-linux-test"
    if tarball:
        (stage / f"out/{name}.tar.gz").symlink_to(os.path.realpath(tarball))
    else:
        # Compression would take seconds, and tar recognises the format by the content.
        with tarfile.open(stage / f"out/{name}.tar.gz", "w", dereference=True) as archive:
            archive.add(ferry, f"{name}/bin/ferry")
            for licence in ["copyright", "LICENSE", "third-party-licenses.txt"]:
                archive.addfile(tarfile.TarInfo(f"{name}/share/doc/ferry/{licence}"))
    dockerfile = (REPOSITORY / "deploy/Dockerfile").read_text()
    (step,) = re.findall(r"(?m)^RUN (deploy/image-root .*)", dockerfile)
    sh(step.replace(" /", f" {stage}/"), cwd=REPOSITORY)
    (stage / "Dockerfile").write_text(dockerfile[dockerfile.rindex("\nFROM ") :])
    options = f"--format docker --pull=never --build-context build={stage} --tag {tag}"
    sh(f"podman build {options} --file {stage}/Dockerfile {stage}/out")
    return tag

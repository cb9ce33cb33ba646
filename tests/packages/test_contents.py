"""Looks into the packages."""

import io
import re
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest

from machine import REPOSITORY

LICENSE = Path("/usr/share/common-licenses/Apache-2.0").read_bytes()


def files_in(package):
    if package.suffix == ".whl":
        with zipfile.ZipFile(package) as archive:
            return {name: archive.read(name) for name in archive.namelist()}
    is_deb = package.suffix == ".deb"
    command = ["dpkg-deb", "--fsys-tarfile", package] if is_deb else ["zcat", package]
    with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(command))) as archive:
        assert {(it.uid, it.gid, it.mode & 0o022) for it in archive} == {(0, 0, 0)}
        return {it.name: archive.extractfile(it).read() for it in archive if it.isfile()}


def one(files, ending):
    (content,) = [content for name, content in files.items() if name.endswith(ending)]
    return content


@pytest.fixture(scope="module")
def with_binary(packages):
    patterns = ["ferry-*.tar.gz", "ferry_*.deb", "ferry_queue_server-*.whl"]
    return [files_in(path) for pattern in patterns for path in packages.glob(pattern)]


def test_every_file_has_a_checksum(packages):
    checked = subprocess.check_output(["sha256sum", "--check", "SHA256SUMS"], cwd=packages)
    names = sorted(path.name for path in packages.glob("ferry*"))
    assert sorted(checked.decode().splitlines()) == [f"{name}: OK" for name in names]
    assert len(names) == 6


def test_all_packages_have_one_binary_and_name_the_glibc_that_it_needs(
    packages, with_binary, tmp_path
):
    tarball, deb, wheel = with_binary
    assert one(tarball, "bin/ferry") == one(deb, "bin/ferry") == one(wheel, "scripts/ferry")
    (tmp_path / "ferry").write_bytes(one(tarball, "bin/ferry"))
    needs = subprocess.check_output(["objdump", "-p", tmp_path / "ferry"], text=True)
    minor = max(map(int, re.findall(r"GLIBC_2\.(\d+)", needs)))
    assert f"Tag: py3-none-manylinux_2_{minor}_".encode() in one(wheel, "WHEEL")
    depends = subprocess.check_output(["dpkg-deb", "-f", *packages.glob("*.deb"), "Depends"])
    assert f"libc6 (>= 2.{minor})".encode() in depends
    assert ("libstdc++" in needs) == (b"libstdc++" in depends)


def test_all_packages_have_the_licences(packages, with_binary):
    client = files_in(*packages.glob("ferry_queue-*.whl"))
    for_node = files_in(*packages.glob("ferry-queue-*.tgz"))
    assert {"package/dist/index.js", "package/dist/index.d.ts"} <= for_node.keys()
    assert len(with_binary) == 3
    for files in [client, for_node, *with_binary]:
        assert {text for name, text in files.items() if name.endswith("/LICENSE")} == {LICENSE}
    for files in with_binary:
        others = one(files, "/third-party-licenses.txt").decode()
        for name in ["\ntokio ", "\nopenraft ", "The LevelDB Authors", "Yann Collet", "jemalloc"]:
            assert name in others
        assert "GNU GENERAL PUBLIC LICENSE" not in others


def test_the_tarball_and_the_debian_package_have_all_services(with_binary):
    tarball, deb, _ = with_binary
    for unit in REPOSITORY.glob("deploy/*.service"):
        assert b"/usr/local/bin/ferry " in one(tarball, f"systemd/system/{unit.name}")
        assert b"/usr/bin/ferry " in one(deb, f"systemd/system/{unit.name}")


def test_the_extra_names_the_version_of_the_binary(packages):
    metadata = one(files_in(*packages.glob("ferry_queue-*.whl")), "METADATA").decode()
    (server,) = packages.glob("ferry_queue_server-*.whl")
    assert f"ferry-queue-server=={server.name.split('-')[1]}; extra == 'server'" in metadata


def test_a_binary_for_a_newer_glibc_is_refused():
    """Runs the check of scripts/package on a program of this system."""
    script = "".join(
        (REPOSITORY / "scripts" / it).read_text() for it in ("lib/portable", "package")
    )
    parts = re.findall(r"(?ms)^glibc_max=.*?$|^inspect\(\) \{.*?^\}", script)
    check = "\n".join([*parts, 'fail() { echo "$*"; exit 1; }', "binary=/bin/bash inspect"])
    refused = subprocess.run(["bash", "-c", check], capture_output=True, text=True, check=False)
    assert refused.returncode == 1
    assert re.fullmatch(r"the binary needs glibc 2\.(29|[3-9]\d)\n", refused.stdout)

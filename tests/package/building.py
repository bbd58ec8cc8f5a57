"""Builds the packages, and the system that they are installed on."""

import os
import platform
import shutil
import sys
from pathlib import Path

from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.package.containers import on_host
from tests.project.pages import PROJECT
from tests.upgrade.releases import Release

KEPT_VARIABLE = "PACKAGE_TEST_DIR"
"""Names a directory that keeps what was built, for the next run. Delete its `dist` after a change of the product."""

BASE_PACKAGES = "systemd,systemd-sysv,dbus,python3,curl,iproute2"
"""The smallest Debian with systemd and its own Python, and the tools of the manual."""

PYTHON = Path(sys.executable).resolve()
PYTHON_HOME = Path(sys.base_prefix).resolve()
"""The packages are built with the Python of the tests. This directory has its interpreter and its standard library."""

FAST = ["env", "DPKG_DEB_COMPRESSOR_TYPE=gzip", "DPKG_DEB_COMPRESSOR_LEVEL=1"]
"""Packages are compressed quickly instead of well."""


def package_of(python: Path) -> str:
    """The Debian package that provides an interpreter, or an empty string."""
    return on_host(PROJECT / "debian/python-package", python).strip()


def build_packages(directory: Path) -> list[Path]:
    """Two revisions of the package, the older one first."""
    dist = directory / "dist"
    if not any(dist.glob("*-1+*.deb")):
        on_host(*FAST, "make", "-C", PROJECT, "deb", f"DIST={dist}", f"PYTHON={sys.executable}")
    if not any(dist.glob("*-2+*.deb")):
        on_host(*FAST, PROJECT / "debian/build", sys.executable, dist / "wheels", dist, "2")
    return sorted(dist.glob("*.deb"))


def build_previous_package(directory: Path) -> Path:
    """Revision 1 of the previous release, as its own Makefile builds it."""
    dist = directory / "previous"
    if not any(dist.glob("*.deb")):
        shutil.rmtree(dist, ignore_errors=True)
        tree = Release.unpacked(MINIMUM_FORMAT, dist).tree
        # The build of 0.12.0 fails if it finds the libstdc++ of a newer compiler before that of the distribution.
        libraries = Path("/usr/lib", on_host("dpkg-architecture", "--query", "DEB_HOST_MULTIARCH").strip())
        on_host(*FAST, f"LD_LIBRARY_PATH={libraries}", "make", "-C", tree, "deb", f"DIST={dist}")
    (package,) = dist.glob("*.deb")
    return package


def build_base(directory: Path) -> Path:
    """A system of this machine's release, from its mirror, with `PYTHON`. Mosquitto is only downloaded."""
    base, new = (directory / "base").resolve(), directory / "base.new"
    if not base.exists():
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
        mirror = on_host("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Codename: {release}").split()[0]
        shutil.rmtree(new, ignore_errors=True)
        on_host("debootstrap", "--variant=minbase", f"--include={BASE_PACKAGES}", release, new, mirror)
        (new / "etc/apt/apt.conf.d/99test").write_text('APT::Get::Assume-Yes "true";\nAPT::Install-Recommends "0";\n')
        on_host("chroot", new, "sh", "-ec", "apt-get clean; apt-get update; apt-get install --download-only mosquitto")
        if package := package_of(PYTHON):
            on_host("chroot", new, "apt-get", "install", package)
        else:
            shutil.copytree(PYTHON_HOME, new / PYTHON_HOME.relative_to("/"), symlinks=True, dirs_exist_ok=True)
        (new / "etc/machine-id").write_text("")  # Each copy gets its own.
        os.rename(new, base)
    return base

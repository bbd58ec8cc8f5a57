"""Builds the packages, and the system that they are installed on."""

import os
import platform
import shutil
import sys
from pathlib import Path

from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.package.containers import on_host
from tests.project.pages import PROJECT, blocks_in
from tests.upgrade.releases import Release

KEPT_VARIABLE = "PACKAGE_TEST_DIR"
"""Names a directory that keeps what was built, for the next run. Delete its `dist` after a change of the product."""

BASE_PACKAGES = "systemd,systemd-sysv,dbus,curl,iproute2"
"""The smallest Debian with systemd and the tools of the manual. It has no Python."""

PYTHON_HOME = Path(sys.base_prefix).resolve()
"""The Python of the tests. The package of 0.13.0 is built with it, and needs it at this path."""

FAST = ["env", "DPKG_DEB_COMPRESSOR_TYPE=gzip", "DPKG_DEB_COMPRESSOR_LEVEL=1"]
"""Packages are compressed quickly instead of well."""


def install_python(directory: Path) -> Path:
    """Follow the manual's recipe, but in another directory. Return the interpreter."""
    home = (directory / "python").resolve()
    (recipe,) = blocks_in((PROJECT / "docs/platforms.md").read_text())
    if not home.exists():
        on_host("bash", "-ec", recipe.code.replace("/opt/python3.14", str(home)))
    return home / "bin/python3.14"


def build_packages(directory: Path) -> list[Path]:
    """Two revisions of the package, the older one first."""
    dist, python = directory / "dist", install_python(directory)
    if not any(dist.glob("*-1+*.deb")):
        on_host(*FAST, "make", "-C", PROJECT, "deb", f"DIST={dist}", f"PYTHON={python}")
    if not any(dist.glob("*-2+*.deb")):
        on_host(*FAST, PROJECT / "debian/build", python, dist / "wheels", dist, "2")
    return sorted(dist.glob("*.deb"))


def build_previous_package(directory: Path) -> Path:
    """Revision 1 of the previous release, as its own Makefile builds it."""
    dist = directory / "previous"
    if not any(dist.glob("*.deb")):
        shutil.rmtree(dist, ignore_errors=True)
        tree = Release.unpacked(MINIMUM_FORMAT, dist).tree
        on_host(*FAST, "make", "-C", tree, "deb", f"DIST={dist}", f"PYTHON={sys.executable}")
    (package,) = dist.glob("*.deb")
    return package


def build_base(directory: Path) -> Path:
    """A system of this machine's release, from its mirror. Mosquitto is only downloaded."""
    base, new = (directory / "base").resolve(), directory / "base.new"
    if not base.exists():
        release = platform.freedesktop_os_release()["VERSION_CODENAME"]
        mirror = on_host("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Codename: {release}").split()[0]
        shutil.rmtree(new, ignore_errors=True)
        on_host("debootstrap", "--variant=minbase", f"--include={BASE_PACKAGES}", release, new, mirror)
        (new / "etc/apt/apt.conf.d/99test").write_text('APT::Get::Assume-Yes "true";\nAPT::Install-Recommends "0";\n')
        on_host("chroot", new, "sh", "-ec", "apt-get clean; apt-get update; apt-get install --download-only mosquitto")
        (new / "etc/machine-id").write_text("")  # Each copy gets its own.
        os.rename(new, base)
    return base

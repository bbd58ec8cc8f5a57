"""Builds the packages, and the system that they are installed on."""

import os
import platform
import shutil
from pathlib import Path

from tests.package.containers import on_host
from tests.project.pages import PROJECT

KEPT_VARIABLE = "PACKAGE_TEST_DIR"
"""Names a directory that keeps what was built, for the next run. Delete its `dist` after a change of the product."""

BASE_PACKAGES = "systemd,systemd-sysv,dbus,python3,curl,iproute2"
"""The smallest Debian with systemd and Python, and the tools of the manual."""


def build_packages(directory: Path) -> list[Path]:
    """Two revisions of the package, the older one first. They are compressed quickly instead of well."""
    dist = directory / "dist"
    fast = ["env", "DPKG_DEB_COMPRESSOR_TYPE=gzip", "DPKG_DEB_COMPRESSOR_LEVEL=1"]
    if not any(dist.glob("*-1+*.deb")):
        on_host(*fast, "make", "-C", PROJECT, "deb", f"DIST={dist}")
    if not any(dist.glob("*-2+*.deb")):
        on_host(*fast, PROJECT / "debian/build", dist / "wheels", dist, "2")
    return sorted(dist.glob("*.deb"))


def build_base(directory: Path) -> Path:
    """A system of this machine's release, from its mirror. Mosquitto is downloaded, but not installed."""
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

"""What the package and the collected wheels hold."""

import re
import sys

import pytest
from packaging.utils import canonicalize_name

from tests.package.containers import NAME, namespace, on_host
from tests.project.pages import PROJECT

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(2_400)]


def versions_in(text, pattern):
    return {(canonicalize_name(name), version) for name, version in re.findall(pattern, text, re.MULTILINE)}


def test_the_package_has_the_tested_libraries_their_licences_the_idl_and_the_scripts(packages, tmp_path):
    on_host("dpkg-deb", "--extract", packages[0], tmp_path)
    shipped = versions_in("\n".join(each.name for each in tmp_path.rglob("*.dist-info")), r"^(.+)-(.+)\.dist-info$")
    tested = versions_in((PROJECT / "constraints.txt").read_text(), r"^(\S+)==(\S+)")
    assert ["iotdb-cluster"] == [name for name, _ in shipped - tested]

    licenses = tmp_path / "usr/share/doc/iotdb-cluster/licenses"
    listed = versions_in((licenses / "INDEX").read_text(), r"^(\S+) (\S+):")
    assert shipped < listed and {"python", "openssl", "libffi"} <= {name for name, _ in listed - shipped}
    assert len(listed) == len([each for each in licenses.iterdir() if each.is_dir() and any(each.iterdir())])
    for file in [*PROJECT.glob("thrift/*.thrift"), *PROJECT.glob("sbin/*")]:
        assert file.read_bytes() == (tmp_path / "usr/share/iotdb-cluster" / file.relative_to(PROJECT)).read_bytes()


def test_lintian_reports_only_what_is_explained(packages):
    assert "" == on_host("lintian", "--allow-root", "--fail-on", "error,warning", packages[0])


def test_pip_installs_the_wheels_without_a_network(packages, tmp_path):
    on_host(sys.executable, "-m", "venv", tmp_path)
    with namespace(f"{NAME}-offline") as offline:
        wheels = ["--no-index", "--no-compile", "--find-links", packages[0].parent / "wheels"]
        on_host("ip", "netns", "exec", offline, tmp_path / "bin/pip", "--isolated", "install", *wheels, "iotdb-cluster")
    assert on_host(tmp_path / "bin/iotdb-cluster", "--version").startswith("iotdb-cluster ")
    on_host(tmp_path / "bin/pip", "check")

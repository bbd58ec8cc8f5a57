"""What the examples of test_thrift_examples.py do not show: Apache's compiler makes usable files in every language."""

import re
import shutil
import subprocess

import pytest

from iotdb_cluster.protocol.wire.idl import SERVICES, thrift_directory
from tests.nodes.rig import one_node

pytestmark = pytest.mark.process

FILES = ["rpc.thrift", "cluster.thrift", "admin.thrift", "extension.thrift"]
"""Each may include only those before it, so that the mirrored files work without ours."""

DOCUMENTATION_GENERATORS = {"html", "markdown"}
"""They write an index, and that of the last file lists all three."""


def code_generators():
    usage = subprocess.run(["thrift", "--help"], capture_output=True, text=True, timeout=60, check=False)
    return set(re.findall(r"^  (\w+) \(", usage.stdout + usage.stderr, re.MULTILINE)) - DOCUMENTATION_GENERATORS


def generate(generator, name, directory):
    """The content of the files that a generator writes for one file of the IDL, by their paths."""
    output = directory / generator / name
    output.mkdir(parents=True)
    command = ["thrift", "--gen", generator, "-out", output, thrift_directory() / name]
    subprocess.run(command, capture_output=True, timeout=60, check=True)
    return {str(path.relative_to(output)): path.read_text() for path in output.rglob("*") if path.is_file()}


@pytest.mark.parametrize("language", ["java", "py", "go", "js:node", "cpp", "perl"])
def test_each_file_compiles_without_a_warning(language, tmp_path):
    for name in FILES:
        shutil.copy(thrift_directory() / name, tmp_path)
        command = ["thrift", "-strict", "--gen", language, name]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
        assert (0, "") == (done.returncode, done.stderr + done.stdout), name


@pytest.mark.parametrize("top", ["admin.thrift", "extension.thrift"])
def test_no_generator_overwrites_what_it_wrote_for_an_included_file(tmp_path, top):
    generators = code_generators()
    assert {"perl", "php", "rb"} < generators
    overwritten = []
    for generator in sorted(generators):
        written = {}
        for name in ("rpc.thrift", "cluster.thrift", top):
            for path, content in generate(generator, name, tmp_path).items():
                if written.setdefault(path, content) != content:
                    overwritten.append((generator, path))
    assert [] == overwritten


@pytest.mark.parametrize("language", ["java", "py", "go", "cpp", "netstd", "php"])
def test_the_comments_reach_the_generated_code(language, tmp_path):
    code = "".join(generate(language, "cluster.thrift", tmp_path).values())
    assert "Removes a node, dead or alive." in code


def test_each_mirrored_method_has_a_doc_comment():
    text = "".join((thrift_directory() / name).read_text() for name in ("rpc.thrift", "cluster.thrift"))
    methods = {
        name for service in ("TSIService", "TSMetaService", "TSDataService") for name in SERVICES[service].methods
    }
    assert methods == set(re.findall(r"\*/\n  \S+ (\w+)\(", text))


PERL_CLIENT = r"""
use Thrift::BinaryProtocol;
use Thrift::FramedTransport;
use Thrift::Socket;
use IotdbClusterExtension::MetaExtension;

my $transport = Thrift::FramedTransport->new(Thrift::Socket->new(@ARGV));
my $client = IotdbClusterExtension::MetaExtensionClient->new(Thrift::BinaryProtocol->new($transport));
$transport->open();
my $node = $client->checkAlive();
print $node->metaPort, " ", $client->removeNode($node);
"""


@pytest.mark.long
def test_generated_perl_calls_a_node(tmp_path):
    """It needs the Debian packages libthrift-perl, libbit-vector-perl and libclass-accessor-perl."""
    subprocess.run(["thrift", "-r", "--gen", "perl", "-out", tmp_path, thrift_directory() / FILES[-1]], check=True)
    with one_node(tmp_path) as node:
        host, port = node.meta_address
        command = ["perl", "-I", tmp_path, "-e", PERL_CLIENT, host, str(port)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    # Perl warns of an unused class of the generator, which has a variable of the same name as the argument `request`.
    assert f"{port} -9" == done.stdout, done.stderr

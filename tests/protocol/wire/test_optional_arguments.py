"""An argument may be absent only in the methods for which that is declared."""

from iotdb_cluster.protocol.wire import idl
from iotdb_cluster.protocol.wire.declarations import parse_declarations


def test_each_declared_argument_exists_and_no_other_is_optional():
    found = {}
    for service in idl.SERVICES.values():
        for name, method in service.methods.items():
            if optional := {field.name for field in method.args.fields if not field.required}:
                found[name] = optional
    assert found == idl.OPTIONAL_ARGUMENTS


def test_a_new_method_requires_arguments_that_are_optional_in_others(tmp_path):
    (tmp_path / "later.thrift").write_text("service Later { void check(1: i32 header, 2: binary digest) }")
    method = idl.build_interface(parse_declarations(tmp_path / "later.thrift")).services["Later"].methods["check"]
    assert [True, True] == [field.required for field in method.args.fields]

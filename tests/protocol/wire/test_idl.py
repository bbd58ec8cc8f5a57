"""The Thrift files say what the interface says, no less and no more, and our own calls stand beside it."""

import json
import re
from typing import Any

import pytest
import thriftpy2
from thriftpy2.thrift import TType

from iotdb_cluster.protocol.wire import structs, structs_v3
from iotdb_cluster.protocol.wire.declarations import parse_declarations
from iotdb_cluster.protocol.wire.idl import SERVICES, STRUCTS, Kind, thrift_directory
from iotdb_cluster.protocol.wire.stubs import DIRECTORY as STUBS
from iotdb_cluster.protocol.wire.stubs import stubs
from tests.protocol.wire.golden import DIRECTORY

INTERFACE = json.loads((DIRECTORY / "cluster-interface.json").read_text())
EXTENSION = thriftpy2.load(str(thrift_directory() / "extension.thrift"))
MODULES = {"cluster.thrift": EXTENSION.cluster, "rpc.thrift": EXTENSION.rpc}

CURRENT = structs_v3.INTERFACE
OFFICIAL = json.loads((DIRECTORY / "client_interfaces.json").read_text())
"""By version of the official Python client: fields (id, type, name, required) and methods (arguments, result)."""


def common(type_name: str) -> str:
    """A type without the names that differ between versions, or between them and `client.thrift`."""
    return re.sub(r"\bEndPoint\b", "TEndPoint", type_name.replace("TSSubStatus", "TSStatus"))


NAMES = {
    TType.BOOL: "bool",
    TType.BYTE: "byte",
    TType.DOUBLE: "double",
    TType.I16: "i16",
    TType.I32: "i32",
    TType.I64: "i64",
    TType.STRING: "string",
    TType.BINARY: "binary",
}


def type_name(ttype: Any, detail: Any = None) -> str:
    """A type of thriftpy2 as the interface writes it."""
    if isinstance(ttype, tuple):
        return type_name(*ttype)
    match ttype:
        case TType.LIST:
            return f"list<{type_name(detail)}>"
        case TType.MAP:
            return f"map<{type_name(detail[0])},{type_name(detail[1])}>"
        case TType.STRUCT:
            return str(detail.__name__)
        case TType.I32 if detail is not None:
            return str(detail.__name__)
    return NAMES[ttype]


def described_fields(made: Any) -> list[dict[str, Any]]:
    return [
        {
            "id": number,
            "type": type_name(field[0], field[2] if len(field) == 4 else None),
            "name": field[1],
            "required": field[-1],
        }
        for number, field in made.thrift_spec.items()
        if number
    ]


def described_service(made: Any) -> dict[str, Any]:
    base = made.__mro__[1]
    methods = {}
    for name in made.thrift_services:
        if name in getattr(base, "thrift_services", ()):
            continue
        result = getattr(made, f"{name}_result")
        success = result.thrift_spec.get(0)
        methods[name] = {
            "args": described_fields(getattr(made, f"{name}_args")),
            "returns": type_name(success[0], success[2] if len(success) == 4 else None) if success else "void",
            "throws": described_fields(result),
            "oneway": result.oneway,
        }
    return {"extends": None if base is object else base.__name__, "methods": methods}


def described(module: Any) -> dict[str, Any]:
    meta = module.__thrift_meta__
    return {
        "structs": {made.__name__: described_fields(made) for made in meta.get("structs", ())},
        "enums": {made.__name__: made._NAMES_TO_VALUES for made in meta.get("enums", ())},
        "services": {made.__name__: described_service(made) for made in meta.get("services", ())},
    }


@pytest.mark.parametrize("file", MODULES)
@pytest.mark.parametrize("what", ["structs", "enums", "services"])
def test_a_thrift_file_says_what_the_interface_says(file: str, what: str) -> None:
    assert INTERFACE[file][what] == described(MODULES[file])[what]


def test_the_protocol_version_is_the_first_one_unless_said_otherwise() -> None:
    assert EXTENSION.rpc.TSOpenSessionReq().client_protocol == 0
    assert EXTENSION.rpc.TSOpenSessionResp().serverProtocolVersion == 0


def test_other_fields_have_no_defaults() -> None:
    versions = {("TSOpenSessionReq", "client_protocol"), ("TSOpenSessionResp", "serverProtocolVersion")}
    set_by_default = {
        (made.__name__, name)
        for module in (*MODULES.values(), EXTENSION)
        for made in module.__thrift_meta__["structs"]
        for name, default in made.default_spec
        if default is not None
    }
    assert versions == set_by_default


def test_the_extension_adds_the_same_calls_to_both_services_and_queries_to_that_of_the_data_port() -> None:
    shared = {"hello", "prove", "vote", "timeoutNow", "propose", "readIndex", "exile", "probe", "report", "checkLog"}
    queries = {"findSeries", "extent", "openRows", "fetchRows", "scanGroup", "lastPoints", "runningQueries"}
    queries |= {"listPeriods", "presentPeriods", "dispute"}
    queries |= {"offerStore", "pullMove", "nearlyFull", "committedHistory", "refusedWrites", "changedTimes"}
    changes = {"findPlace", "setReplicas", "resetPassword", "rejoin"}
    described_methods = {}
    for name, mirrored in (("MetaExtension", "TSMetaService"), ("DataExtension", "TSDataService")):
        service = described_service(getattr(EXTENSION, name))
        assert mirrored == service["extends"]
        added = shared | (queries if name == "DataExtension" else changes)
        assert added == set(service["methods"])
        added |= {"clusterStatus"} if name == "MetaExtension" else set()
        assert added | set(SERVICES[mirrored].methods) == set(SERVICES[name].methods)
        described_methods[name] = {method: service["methods"][method] for method in shared}
    assert described_methods["MetaExtension"] == described_methods["DataExtension"]


def test_the_handshake_of_the_file_for_users_is_a_part_of_that_between_nodes() -> None:
    admin = parse_declarations(thrift_directory() / "admin.thrift")
    extension = parse_declarations(thrift_directory() / "extension.thrift")
    for name in admin.structs.keys() & extension.structs.keys():
        assert set(admin.structs[name]) <= set(extension.structs[name]), name
    methods = admin.services["AdminService"]
    assert {"clusterStatus"} == {
        name for name in methods if methods[name] != extension.services["MetaExtension"].get(name)
    }


def test_the_extension_adds_to_the_client_port_what_a_client_may_do_without() -> None:
    for_devices = {"schemaVersion", "listDevices", "queryDevices"}
    for_backups = {"backupCatalog", "backupOffer", "backupRead", "backupStep", "restorePlans", "mergeSchema"}
    for_backups |= {"backupPeriods", "relayDispute", "renameStep"}
    for_relations = {"findRelations", "storeRelation", "dropRelation"}
    for_pipes = {"pipeView", "pipeStep", "pipeSchema", "pipeTallies", "pipeSeries", "pipeRows", "pipeRemovals"}
    assert {
        "report",
        "health",
        "hasDefaultPassword",
        "query",
        *("standardSql", "fetchStandardSql", "closeStandardSql"),
        "insertBlocks",
        "reportMoves",
        "reportRefusal",
        "mayMaintain",
        "reportJob",
        "tagKeys",
        "claimTagKeys",
        "claimUnits",
        "findRecordings",
        *for_devices,
        *for_relations,
        *for_backups,
        *for_pipes,
    } == set(described_service(EXTENSION.ClientExtension)["methods"])


def test_a_header_is_the_only_argument_that_may_be_absent() -> None:
    optional = {
        field.name
        for service in SERVICES.values()
        for method in service.methods.values()
        for field in method.args.fields
        if not field.required
    }
    later = {"isPaged", "bucket", "groupLimit", "code", "digest", "committed", "condition", "leftMs"}
    later |= {"withRows", "forCollisions"}
    assert {"header", *later} == optional


def test_values_are_given_to_a_struct_in_the_order_of_its_ids() -> None:
    for struct in STRUCTS.values():
        made = struct.make(*range(len(struct.fields)))
        assert list(range(len(struct.fields))) == [getattr(made, field.name) for field in struct.fields]


def test_the_generated_declarations_and_types_are_those_of_the_idl() -> None:
    """`python -m iotdb_cluster.protocol.wire.stubs` writes them anew."""
    assert stubs() == {name: (STUBS / name).read_text() for name in stubs()}
    for module, known in ((structs, STRUCTS), (structs_v3, CURRENT.structs)):
        assert [struct.make for struct in known.values()] == [getattr(module, name) for name in known]


def test_the_idl_has_no_sets() -> None:
    """Readers and writers are compiled for every type of the IDL; sets are only ever skipped."""
    kinds = {field.type.kind for struct in STRUCTS.values() for field in struct.fields}
    assert Kind.SET not in kinds


@pytest.mark.parametrize("version", OFFICIAL)
def test_the_structs_of_todays_clients_are_those_of_every_official_version(version: str) -> None:
    """Fields may be missing here, and may be optional here that are required there."""
    official = OFFICIAL[version]["structs"]
    for name, struct in CURRENT.structs.items():
        theirs = {number: rest for number, *rest in official.get(common(name), ())}
        for field in struct.fields:
            if field.id in theirs:
                type_name, field_name, required = theirs[field.id]
                assert (common(type_name), field_name) == (common(str(field.type)), field.name), name
                assert required or not field.required, (name, field_name)


@pytest.mark.parametrize("version", OFFICIAL)
def test_the_methods_of_todays_clients_are_those_of_every_official_version(version: str) -> None:
    official = OFFICIAL[version]["methods"]
    service = CURRENT.services["IClientRPCService"]
    for name, method in service.methods.items():
        if name in official:
            arguments, result = official[name]
            assert result == str(method.result.fields[0].type)
            named = [str(field.type) for field in method.args.fields]
            assert arguments == named or ["TSTemplateReq"] == named

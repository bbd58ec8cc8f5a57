"""PostgreSQL's data types as its protocol and its catalog name them, and their Arrow types."""

from dataclasses import dataclass, replace

import pyarrow as pa

SERVER_MAJOR = 18
"""The PostgreSQL major version that the port reports. Tools choose their queries by it, and refuse old versions."""

VARIABLE_SIZE = -1
ARRAY_CATEGORY = "A"


@dataclass(frozen=True, slots=True)
class PgType:
    """A PostgreSQL data type with its Arrow equivalent.

    The oids, sizes and category letters are those of PostgreSQL's `pg_type`, because clients have them built in.
    """

    oid: int
    name: str
    sql_name: str
    array_oid: int
    size: int
    category: str
    arrow: pa.DataType
    element: PgType | None = None

    @property
    def array(self) -> PgType:
        return replace(
            self,
            oid=self.array_oid,
            name=f"_{self.name}",
            sql_name=f"{self.sql_name}[]",
            array_oid=0,
            size=VARIABLE_SIZE,
            category=ARRAY_CATEGORY,
            arrow=pa.list_(self.arrow),
            element=self,
        )


BOOL = PgType(16, "bool", "boolean", 1000, 1, "B", pa.bool_())
BYTEA = PgType(17, "bytea", "bytea", 1001, VARIABLE_SIZE, "U", pa.binary())
INT8 = PgType(20, "int8", "bigint", 1016, 8, "N", pa.int64())
INT2 = PgType(21, "int2", "smallint", 1005, 2, "N", pa.int16())
INT4 = PgType(23, "int4", "integer", 1007, 4, "N", pa.int32())
TEXT = PgType(25, "text", "text", 1009, VARIABLE_SIZE, "S", pa.string())
FLOAT4 = PgType(700, "float4", "real", 1021, 4, "N", pa.float32())
FLOAT8 = PgType(701, "float8", "double precision", 1022, 8, "N", pa.float64())
DATE = PgType(1082, "date", "date", 1182, 4, "D", pa.date32())
TIME = PgType(1083, "time", "time without time zone", 1183, 8, "D", pa.time64("us"))
TIMESTAMP = PgType(1114, "timestamp", "timestamp without time zone", 1115, 8, "D", pa.timestamp("us"))
TIMESTAMPTZ = PgType(1184, "timestamptz", "timestamp with time zone", 1185, 8, "D", pa.timestamp("us", "UTC"))
INTERVAL = PgType(1186, "interval", "interval", 1187, 16, "T", pa.month_day_nano_interval())
NUMERIC = PgType(1700, "numeric", "numeric", 1231, VARIABLE_SIZE, "N", pa.decimal128(38, 9))
JSON = PgType(114, "json", "json", 199, VARIABLE_SIZE, "U", pa.string())
OID = PgType(26, "oid", "oid", 1028, 4, "N", pa.int64())

_OF_RESULTS = (BOOL, BYTEA, INT8, INT2, INT4, TEXT, FLOAT4, FLOAT8, DATE, TIME, TIMESTAMP, TIMESTAMPTZ, INTERVAL)
_OF_PARAMETERS_ONLY = (
    OID,
    PgType(18, "char", '"char"', 1002, 1, "Z", pa.string()),
    PgType(19, "name", "name", 1003, 64, "S", pa.string()),
    JSON,
    PgType(1042, "bpchar", "character", 1014, VARIABLE_SIZE, "S", pa.string()),
    PgType(1043, "varchar", "character varying", 1015, VARIABLE_SIZE, "S", pa.string()),
)
_SCALARS = (*_OF_RESULTS, NUMERIC, *_OF_PARAMETERS_ONLY)
_BY_ARROW = {each.arrow: each for each in _OF_RESULTS}

TYPES = {each.oid: each for scalar in _SCALARS for each in (scalar, scalar.array)}
"""All types, by their oid."""


def pg_type_of(kind: pa.DataType) -> PgType:
    """Return the PostgreSQL type in which a client receives a result column of this Arrow type."""
    if pa.types.is_timestamp(kind):
        return TIMESTAMPTZ if kind.tz else TIMESTAMP
    if pa.types.is_decimal(kind):
        return NUMERIC
    if pa.types.is_list(kind):
        return pg_type_of(kind.value_type).array
    if isinstance(kind, pa.JsonType):
        return JSON
    return _BY_ARROW.get(kind, TEXT)

"""The tables of `pg_catalog`. PostgreSQL's manual explains their columns under "System Catalogs"."""

from collections.abc import Iterator

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.catalog.activity import PG_STAT_ACTIVITY
from iotdb_cluster.apps.standard_sql.catalog.context import Context, is_never_null
from iotdb_cluster.apps.standard_sql.catalog.names import (
    INFORMATION_SCHEMA,
    KEYWORDS,
    OWNER_OID,
    PG_CATALOG,
    PG_CATALOG_OID,
    oid_of,
    quoted_name,
)
from iotdb_cluster.apps.standard_sql.catalog.relation import INTEGER, INTEGERS, TEXT, TEXTS, Relation, Row, one_row
from iotdb_cluster.apps.standard_sql.engine.stored_tables import View
from iotdb_cluster.protocol.postgres.pg_types import TYPES, PgType, pg_type_of

RELATION_NAMES = "pg_relation_names"
"""The name of our own lookup table for casts to `regclass`.

The table has a row for each way to name a table, with the oid, the shortest name and the query of a view. The
subquery that searches this table contains an expression from the user's query. So the table's column names begin with
`pg_`, which keeps them from hiding the columns in that expression."""
KEYWORD_TABLE = "pg_keywords"
"""The name of our own table that stands in for the function `pg_get_keywords`."""
FUNCTION_COLUMNS = ("typreceive", "typsend")
"""The columns of `pg_type` that are displayed as the name of a function, but compared as its oid."""

_HEAP_OID = 2
_UTF8 = 6
_DEFAULT_TABLESPACE_OID = 1663
_UNKNOWN_TYPE_OID = 705
_UNDERSCORED_TYPES = ("date", "time", "timestamp", "timestamptz", "interval", "numeric", "json")
"""The types whose I/O functions have an underscore in their names: `date_recv`, as opposed to `int4recv`."""


def _namespaces(context: Context) -> Iterator[Row]:
    for name in dict.fromkeys((PG_CATALOG, INFORMATION_SCHEMA, *context.engine.schemas())):
        yield {"oid": oid_of(name), "nspname": name}


def _classes(context: Context) -> Iterator[Row]:
    for table in context.tables():
        yield {
            "oid": oid_of(table.schema_name, table.name),
            "relname": table.name,
            "relnamespace": oid_of(table.schema_name),
            # To count the columns of a view would take as long as to plan its query.
            **(
                {"relkind": "v", "relam": 0}
                if isinstance(table, View)
                else {"relnatts": len(context.engine.columns_of(table))}
            ),
        }


def _tables(context: Context) -> Iterator[Row]:
    for table in context.tables():
        if not isinstance(table, View):
            yield {"schemaname": table.schema_name, "tablename": table.name, "tableowner": context.user}


def _views(context: Context) -> Iterator[Row]:
    for view in context.views():
        names = {"schemaname": view.schema_name, "viewname": view.name, "viewowner": context.user}
        yield {**names, "definition": view.relation.query}


def _attributes(context: Context) -> Iterator[Row]:
    for table in context.tables():
        oid = oid_of(table.schema_name, table.name)
        for number, field in enumerate(context.engine.columns_of(table), start=1):
            kind = pg_type_of(field.type)
            yield {
                "attrelid": oid,
                "attname": field.name,
                "attnum": number,
                "atttypid": kind.oid,
                "attlen": kind.size,
                "attnotnull": is_never_null(table, number),
            }


def _types(context: Context) -> Iterator[Row]:
    for kind in TYPES.values():
        yield {
            "oid": kind.oid,
            "typname": kind.name,
            "typlen": kind.size,
            "typcategory": kind.category,
            "typarray": kind.array_oid,
            "typelem": kind.element.oid if kind.element else 0,
            # Drivers recognize arrays, and ADBC all types, by these functions.
            "typinput": _function_of(kind, "in"),
            "typreceive": _function_of(kind, "recv"),
            "typsend": _function_of(kind, "send"),
        }
    functions = {"typinput": "unknownin", "typreceive": "unknownrecv", "typsend": "unknownsend"}
    numbers = {"oid": _UNKNOWN_TYPE_OID, "typlen": -2, "typarray": 0, "typelem": 0}
    yield {"typname": "unknown", "typtype": "p", "typcategory": "X", **numbers, **functions}


def _function_of(kind: PgType, action: str) -> str:
    if kind.element is not None:
        return f"array_{action}"
    return f"{kind.name}_{action}" if kind.name in _UNDERSCORED_TYPES else f"{kind.name}{action}"


def _functions(context: Context) -> Iterator[Row]:
    for name in dict.fromkeys(str(row[column]) for row in _types(context) for column in FUNCTION_COLUMNS):
        yield {"oid": oid_of(PG_CATALOG, name), "proname": name}


def _databases(context: Context) -> Iterator[Row]:
    """Yield the rows of `pg_database`. Each schema is listed too, because a client can connect with its name."""
    for name in dict.fromkeys((context.database, *context.engine.schemas())):
        yield {"oid": oid_of(name), "datname": name}


def _roles(context: Context) -> list[Row]:
    """Return the only row of `pg_roles` and `pg_user`: the current user, who appears as the owner of everything.

    `LIST USER` in IoTDB's SQL shows the real accounts.
    """
    return [{"rolname": context.user, "usename": context.user}]


def _settings(context: Context) -> Iterator[Row]:
    for name, value in context.variables().items():
        yield {"name": name, "setting": value}


def _relation_names(context: Context) -> Iterator[Row]:
    visible = {(table.schema_name, table.name) for table in context.visible_tables()}
    for table in context.tables():
        oid = oid_of(table.schema_name, table.name)
        qualified = f"{quoted_name(table.schema_name)}.{quoted_name(table.name)}"
        shortest = quoted_name(table.name) if (table.schema_name, table.name) in visible else qualified
        query = table.relation.query if isinstance(table, View) else None
        for name in {str(oid), qualified, shortest}:
            yield {"pg_name": name, "pg_oid": oid, "pg_shortest": shortest, "pg_query": query}


RELATIONS = {
    "pg_namespace": Relation(_namespaces, oid=INTEGER, nspname=TEXT, nspowner=OWNER_OID, nspacl=TEXTS),
    "pg_class": Relation(
        _classes,
        oid=INTEGER,
        relname=TEXT,
        relnamespace=INTEGER,
        reltype=0,
        reloftype=0,
        relowner=OWNER_OID,
        relam=_HEAP_OID,
        relfilenode=0,
        reltablespace=0,
        relpages=0,
        reltuples=-1.0,
        reltoastrelid=0,
        relhasindex=False,
        relisshared=False,
        relpersistence="p",
        relkind="r",
        relnatts=INTEGER,
        relchecks=0,
        relhasrules=False,
        relhastriggers=False,
        relhassubclass=False,
        relrowsecurity=False,
        relforcerowsecurity=False,
        relispopulated=True,
        relreplident="d",
        relispartition=False,
        relacl=TEXTS,
        reloptions=TEXTS,
        relpartbound=TEXT,
    ),
    "pg_tables": Relation(
        _tables,
        schemaname=TEXT,
        tablename=TEXT,
        tableowner=TEXT,
        tablespace=TEXT,
        hasindexes=False,
        hasrules=False,
        hastriggers=False,
        rowsecurity=False,
    ),
    "pg_views": Relation(_views, schemaname=TEXT, viewname=TEXT, viewowner=TEXT, definition=TEXT),
    "pg_attribute": Relation(
        _attributes,
        attrelid=INTEGER,
        attname=TEXT,
        atttypid=INTEGER,
        attstattarget=-1,
        attlen=INTEGER,
        attnum=INTEGER,
        attndims=0,
        atttypmod=-1,
        attstorage="p",
        attcompression="",
        attnotnull=False,
        atthasdef=False,
        attidentity="",
        attgenerated="",
        attisdropped=False,
        attislocal=True,
        attinhcount=0,
        attcollation=0,
        attacl=TEXTS,
        attoptions=TEXTS,
        attfdwoptions=TEXTS,
    ),
    "pg_type": Relation(
        _types,
        oid=INTEGER,
        typname=TEXT,
        typnamespace=PG_CATALOG_OID,
        typowner=OWNER_OID,
        typlen=INTEGER,
        typtype="b",
        typcategory=TEXT,
        typisdefined=True,
        typdelim=",",
        typrelid=0,
        typelem=INTEGER,
        typarray=INTEGER,
        typinput=TEXT,
        typreceive=TEXT,
        typsend=TEXT,
        typnotnull=False,
        typbasetype=0,
        typtypmod=-1,
        typndims=0,
        typcollation=0,
        typdefaultbin=TEXT,
        typdefault=TEXT,
    ),
    "pg_proc": Relation(
        _functions,
        oid=INTEGER,
        proname=TEXT,
        pronamespace=PG_CATALOG_OID,
        prokind="f",
        prorettype=0,
        proretset=False,
        pronargs=0,
        proargtypes="",
        proargnames=TEXTS,
        proargmodes=TEXTS,
        proallargtypes=INTEGERS,
    ),
    "pg_stat_activity": PG_STAT_ACTIVITY,
    "pg_database": Relation(
        _databases,
        oid=INTEGER,
        datname=TEXT,
        datdba=OWNER_OID,
        encoding=_UTF8,
        datcollate="C",
        datctype="C",
        datlocprovider="c",
        datlocale=TEXT,
        daticulocale=TEXT,  # psql 15 and 16 ask every later server for it.
        daticurules=TEXT,
        datcollversion=TEXT,
        datistemplate=False,
        datallowconn=True,
        datconnlimit=-1,
        dattablespace=_DEFAULT_TABLESPACE_OID,
        datacl=TEXTS,
    ),
    "pg_roles": Relation(
        _roles,
        oid=OWNER_OID,
        rolname=TEXT,
        rolsuper=False,
        rolinherit=True,
        rolcreaterole=False,
        rolcreatedb=False,
        rolcanlogin=True,
        rolreplication=False,
        rolconnlimit=-1,
        rolvaliduntil=pa.timestamp("us", "UTC"),
        rolbypassrls=False,
    ),
    "pg_user": Relation(_roles, usename=TEXT, usesysid=OWNER_OID, usecreatedb=False, usesuper=False),
    "pg_settings": Relation(
        _settings, name=TEXT, setting=TEXT, unit=TEXT, vartype="string", context="user", source="session", boot_val=TEXT
    ),
    "pg_am": Relation(one_row, oid=_HEAP_OID, amname="heap", amtype="t"),
    "pg_tablespace": Relation(one_row, oid=_DEFAULT_TABLESPACE_OID, spcname="pg_default", spcowner=OWNER_OID),
    RELATION_NAMES: Relation(_relation_names, pg_name=TEXT, pg_oid=INTEGER, pg_shortest=TEXT, pg_query=TEXT),
    KEYWORD_TABLE: Relation(lambda context: [{"word": word} for word in KEYWORDS], word=TEXT, catcode="R"),
    # The rest describes things that do not exist here. These tables have the columns that tools use in outer joins.
    "pg_attrdef": Relation(oid=INTEGER, adrelid=INTEGER, adnum=INTEGER, adbin=TEXT),
    "pg_auth_members": Relation(
        roleid=INTEGER, member=INTEGER, grantor=INTEGER, admin_option=False, inherit_option=False, set_option=False
    ),
    "pg_collation": Relation(oid=INTEGER, collname=TEXT, collnamespace=INTEGER),
    "pg_constraint": Relation(
        oid=INTEGER,
        conname=TEXT,
        connamespace=INTEGER,
        contype=TEXT,
        condeferrable=False,
        condeferred=False,
        conenforced=True,
        convalidated=True,
        conperiod=False,
        conrelid=INTEGER,
        contypid=INTEGER,
        conindid=INTEGER,
        conparentid=INTEGER,
        confrelid=INTEGER,
        confupdtype=TEXT,
        confdeltype=TEXT,
        conkey=INTEGERS,
        confkey=INTEGERS,
    ),
    "pg_depend": Relation(
        classid=INTEGER, objid=INTEGER, refclassid=INTEGER, refobjid=INTEGER, refobjsubid=INTEGER, deptype=TEXT
    ),
    "pg_description": Relation(objoid=INTEGER, classoid=INTEGER, objsubid=INTEGER, description=TEXT),
    "pg_enum": Relation(oid=INTEGER, enumtypid=INTEGER, enumsortorder=INTEGER, enumlabel=TEXT),
    "pg_extension": Relation(oid=INTEGER, extname=TEXT, extnamespace=INTEGER, extversion=TEXT),
    "pg_foreign_table": Relation(ftrelid=INTEGER, ftserver=INTEGER, ftoptions=TEXTS),
    "pg_index": Relation(
        indexrelid=INTEGER,
        indrelid=INTEGER,
        indnatts=INTEGER,
        indnkeyatts=INTEGER,
        indisunique=False,
        indisprimary=False,
        indisclustered=False,
        indisvalid=False,
        indnullsnotdistinct=False,
        indkey=INTEGERS,
        indclass=INTEGERS,
        indoption=INTEGERS,
        indexprs=TEXT,
        indpred=TEXT,
    ),
    "pg_indexes": Relation(schemaname=TEXT, tablename=TEXT, indexname=TEXT, indexdef=TEXT),
    "pg_inherits": Relation(inhrelid=INTEGER, inhparent=INTEGER, inhseqno=INTEGER, inhdetachpending=False),
    "pg_matviews": Relation(schemaname=TEXT, matviewname=TEXT, definition=TEXT),
    "pg_opclass": Relation(oid=INTEGER, opcname=TEXT, opcdefault=False),
    "pg_parameter_acl": Relation(oid=INTEGER, parname=TEXT, paracl=TEXTS),
    "pg_policy": Relation(
        oid=INTEGER,
        polname=TEXT,
        polrelid=INTEGER,
        polcmd=TEXT,
        polpermissive=True,
        polroles=INTEGERS,
        polqual=TEXT,
        polwithcheck=TEXT,
    ),
    "pg_publication": Relation(oid=INTEGER, pubname=TEXT),
    "pg_publication_namespace": Relation(oid=INTEGER, pnpubid=INTEGER, pnnspid=INTEGER),
    "pg_publication_rel": Relation(prpubid=INTEGER, prrelid=INTEGER),
    "pg_range": Relation(rngtypid=INTEGER, rngsubtype=INTEGER, rngmultitypid=INTEGER),
    "pg_rewrite": Relation(oid=INTEGER, rulename=TEXT, ev_class=INTEGER),
    "pg_sequence": Relation(
        seqrelid=INTEGER, seqstart=0, seqincrement=0, seqmax=0, seqmin=0, seqcache=0, seqcycle=False
    ),
    "pg_shdescription": Relation(objoid=INTEGER, classoid=INTEGER, description=TEXT),
    "pg_stat_user_tables": Relation(relid=INTEGER, schemaname=TEXT, relname=TEXT, n_live_tup=INTEGER),
    "pg_statistic_ext": Relation(oid=INTEGER, stxrelid=INTEGER, stxname=TEXT),
    "pg_trigger": Relation(oid=INTEGER, tgrelid=INTEGER, tgname=TEXT),
}

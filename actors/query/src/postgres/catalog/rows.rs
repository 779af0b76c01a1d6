//! The columns and rows of the catalog tables that have rows.

use super::{CatalogSchema, NAMESPACES, PUBLIC, Relation, relations};
use crate::postgres::functions::RESERVED;
use crate::postgres::{PostgresSession, PostgresType};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use std::sync::Arc;

/// The values of the first columns. The other columns have their constants.
type Row = Vec<ScalarValue>;

macro_rules! row {
    ($($value:expr),* $(,)?) => { vec![$(ScalarValue::from($value)),*] };
}

#[derive(Debug)]
pub(super) struct CatalogTable {
    pub(super) name: &'static str,
    /// In the form that `parse_column` reads.
    pub(super) columns: &'static str,
    source: RowSource,
}

#[derive(Debug, Clone, Copy)]
enum RowSource {
    Session(fn(&PostgresSession) -> Vec<Row>),
    Relations(fn(&PostgresSession, &Relation) -> Option<Row>),
    /// The number is the position of the column, from 1.
    Columns(fn(&PostgresSession, &Relation, i64, &Field) -> Row),
}

impl CatalogTable {
    pub(super) fn rows(&self, catalog: &CatalogSchema) -> Box<dyn Iterator<Item = Row> + Send> {
        let (session, relations) =
            (Arc::clone(&catalog.session), || relations(&catalog.snapshot).into_iter());
        match self.source {
            RowSource::Session(rows) => Box::new(rows(&session).into_iter()),
            RowSource::Relations(row) => {
                Box::new(relations().filter_map(move |it| row(&session, &it)))
            }
            RowSource::Columns(row) => Box::new(relations().flat_map(move |relation| {
                let columns = relation.columns();
                (1..)
                    .zip(columns.fields())
                    .map(|(at, field)| row(&session, &relation, at, field))
                    .collect::<Vec<_>>()
            })),
        }
    }
}

pub(super) static TABLES: [CatalogTable; 15] = [
    CatalogTable {
        name: "pg_namespace",
        columns: "oid:int nspname nspowner:int=10 nspacl:list",
        source: RowSource::Session(|_| NAMESPACES.map(|(name, oid)| row![oid, name]).into()),
    },
    CatalogTable {
        name: "pg_class",
        columns:
            "oid:int relname relnamespace:int relkind relowner:int=10 relam:int=2 reltype:int=0
            reloftype:int=0 reltablespace:int=0 reltoastrelid:int=0 relpages:int=0 reltuples:int=-1
            relchecks:int=0 relpersistence=p relreplident=d relhasindex:bool=f relhasrules:bool=f
            relhastriggers:bool=f relhassubclass:bool=f relrowsecurity:bool=f
            relforcerowsecurity:bool=f relispartition:bool=f relispopulated:bool=t
            relisshared:bool=f relpartbound relacl:list reloptions:list",
        source: RowSource::Relations(|_, it| {
            let (_, namespace) = NAMESPACES.into_iter().find(|(name, _)| *name == it.namespace)?;
            Some(row![it.oid, &*it.name, namespace, if it.namespace == PUBLIC { "r" } else { "v" }])
        }),
    },
    CatalogTable {
        name: "pg_attribute",
        columns: "attrelid:int attname atttypid:int attlen:int attnum:int atttypmod:int
            attnotnull:bool atthasdef:bool=f attisdropped:bool=f attislocal:bool=t
            attinhcount:int=0 attndims:int=0 attcollation:int=0 attstattarget:int=-1 attidentity=
            attgenerated= attcompression= attstorage=p attacl:list attoptions:list
            attfdwoptions:list",
        source: RowSource::Columns(attribute),
    },
    CatalogTable {
        name: "pg_type",
        columns: "oid:int typname typlen:int typelem:int typarray:int typinput typreceive typsend
            typnamespace:int typowner:int typtype typcategory typdelim=, typrelid:int=0 typbasetype:int=0
            typtypmod:int=-1 typndims:int=0 typcollation:int=0 typnotnull:bool=f
            typisdefined:bool=t typdefault typacl:list",
        source: RowSource::Session(|_| {
            // JDBC takes the longest name of a table from this type.
            let name =
                row![19_i64, "name", 256_i64, 0_i64, 0_i64, "namein", "namerecv", "namesend", 11_i64, 10_i64, "b", "S"];
            PostgresType::all().map(type_row).chain([name]).collect()
        }),
    },
    CatalogTable {
        name: "pg_database",
        columns: "datname oid:int=1 datdba:int=10 encoding:int=6 datcollate=C datctype=C
            datistemplate:bool=f datallowconn:bool=t datconnlimit:int=-1 dattablespace:int=0
            datacl:list",
        source: RowSource::Session(|session| vec![row![&*session.database]]),
    },
    CatalogTable {
        name: "pg_roles",
        columns: "rolname oid:int=10 rolsuper:bool=f rolinherit:bool=t rolcreaterole:bool=f
            rolcreatedb:bool=f rolcanlogin:bool=t rolreplication:bool=f rolbypassrls:bool=f
            rolconnlimit:int=-1 rolvaliduntil",
        source: RowSource::Session(|session| vec![row![&*session.user]]),
    },
    CatalogTable {
        name: "pg_am",
        columns: "amname oid:int=2 amtype=t",
        source: RowSource::Session(|_| vec![row!["log"]]),
    },
    CatalogTable {
        name: "pg_settings",
        columns: "name setting unit short_desc",
        source: RowSource::Session(|session| {
            session.settings.iter().map(|(name, value)| row![&**name, &**value]).collect()
        }),
    },
    CatalogTable {
        name: "pg_tables",
        columns: "schemaname tablename tableowner=pyralog tablespace hasindexes:bool=f",
        source: RowSource::Relations(|_, it| {
            (it.namespace == PUBLIC).then(|| row![it.namespace, &*it.name])
        }),
    },
    CatalogTable {
        name: "pg_stat_user_tables",
        columns: "relid:int schemaname relname n_live_tup:int",
        source: RowSource::Relations(|_, it| {
            (it.namespace == PUBLIC).then(|| row![it.oid, it.namespace, &*it.name])
        }),
    },
    CatalogTable {
        name: "pg_get_keywords",
        columns: "word catcode=R catdesc=reserved",
        source: RowSource::Session(|_| {
            RESERVED.split_whitespace().map(|word| row![word]).collect()
        }),
    },
    CatalogTable {
        name: "pg_views",
        columns: "schemaname viewname viewowner=pyralog definition",
        source: RowSource::Relations(|_, it| {
            (it.namespace != PUBLIC).then(|| row![it.namespace, &*it.name])
        }),
    },
    CatalogTable {
        name: "information_schema.schemata",
        columns: "catalog_name schema_name schema_owner=pyralog",
        source: RowSource::Session(|session| {
            NAMESPACES.map(|(name, _)| row![&*session.database, name]).into()
        }),
    },
    CatalogTable {
        name: "information_schema.tables",
        columns: "table_catalog table_schema table_name table_type",
        source: RowSource::Relations(|session, it| {
            let kind = if it.namespace == PUBLIC { "BASE TABLE" } else { "VIEW" };
            Some(row![&*session.database, it.namespace, &*it.name, kind])
        }),
    },
    CatalogTable {
        name: "information_schema.columns",
        columns:
            "table_catalog table_schema table_name column_name ordinal_position:int is_nullable
            data_type udt_name numeric_precision:int numeric_scale:int udt_schema=pg_catalog
            column_default character_maximum_length:int datetime_precision:int is_identity=NO
            is_generated=NEVER is_updatable=NO",
        source: RowSource::Columns(column),
    },
];

fn attribute(_: &PostgresSession, relation: &Relation, position: i64, field: &Field) -> Row {
    let (kind, modifier) =
        (PostgresType::of(field.data_type()), PostgresType::modifier_of(field.data_type()));
    let (oid, bytes) = (i64::from(kind.oid()), i64::from(kind.bytes()));
    row![
        relation.oid,
        &**field.name(),
        oid,
        bytes,
        position,
        i64::from(modifier),
        !field.is_nullable()
    ]
}

fn column(session: &PostgresSession, relation: &Relation, position: i64, field: &Field) -> Row {
    let kind = PostgresType::of(field.data_type());
    let (precision, scale) = match *field.data_type() {
        DataType::Decimal128(precision, scale) => {
            (Some(i64::from(precision)), Some(i64::from(scale)))
        }
        _ => (None, None),
    };
    row![
        &*session.database,
        relation.namespace,
        &*relation.name,
        &**field.name(),
        position,
        if field.is_nullable() { "YES" } else { "NO" },
        kind.sql_name(),
        kind.catalog_name(),
        precision,
        scale,
    ]
}

fn type_row(kind: PostgresType) -> Row {
    let other = i64::from(PostgresType { is_array: !kind.is_array, ..kind }.oid());
    let (item, array) = if kind.is_array { (other, 0) } else { (0, other) };
    let name = kind.catalog_name();
    // ADBC tells types by the names of their functions.
    let stem = match name.trim_end_matches(char::is_numeric) {
        _ if kind.is_array => "array_".to_owned(),
        "bool" | "bytea" | "int" | "float" | "text" | "oid" | "varchar" => name.clone(),
        _ => format!("{name}_"),
    };
    let [input, receive, send] = ["in", "recv", "send"].map(|job| format!("{stem}{job}"));
    let category = match name.trim_end_matches(char::is_numeric) {
        _ if kind.is_array => "A",
        "bool" => "B",
        "date" | "time" | "timestamp" | "timestamptz" => "D",
        "int" | "float" | "numeric" | "oid" => "N",
        "text" | "varchar" => "S",
        "interval" => "T",
        _ => "U",
    };
    row![
        i64::from(kind.oid()),
        name,
        i64::from(kind.bytes()),
        item,
        array,
        input,
        receive,
        send,
        11_i64,
        10_i64,
        "b",
        category
    ]
}

//! `sys.disks`: the disks of all Pyramids.

use super::SystemSources;
use super::table::SystemColumnType::{Boolean, Number, Text};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, optional_number,
};
use futures::{StreamExt, stream};
use pyralog_model::NodeNumber;
use pyralog_shen::DiskReport;

pub static DISKS: SystemTableDefinition = SystemTableDefinition {
    name: "disks",
    meaning: "the disks of the Pyramids",
    access: TableAccess::Cluster,
    columns: &[
        ("node", Number, "the number of the Pyramid"),
        ("path", Text, "the folder; NULL like the following columns if the node does not answer"),
        ("journals", Number, "the journals on the disk"),
        ("replicas", Number, "the copies of partitions on the disk"),
        ("bytes", Number, "the size of their records"),
        ("free_bytes", Number, "the free space of the file system; NULL if it cannot be reached"),
        ("is_full", Boolean, "true while the disk refuses new records"),
    ],
    read,
};

fn read(sources: SystemSources, _: RequestedColumns) -> RowStream {
    let rows = async move {
        let mut rows = Vec::new();
        for (node, disks) in sources.shen.view().disks().await {
            match disks {
                Some(disks) => rows.extend(disks.iter().map(|disk| Ok(row(node, Some(disk))))),
                None => rows.push(Ok(row(node, None))),
            }
        }
        stream::iter(rows)
    };
    stream::once(rows).flatten().boxed()
}

fn row(node: NodeNumber, disk: Option<&DiskReport>) -> Row {
    vec![
        number(node.0),
        disk.map(|disk| disk.path.clone()).into(),
        optional_number(disk.map(|disk| disk.journals)),
        optional_number(disk.map(|disk| disk.replicas)),
        optional_number(disk.map(|disk| disk.bytes)),
        optional_number(disk.and_then(|disk| disk.free_bytes)),
        disk.map(|disk| disk.is_full).into(),
    ]
}

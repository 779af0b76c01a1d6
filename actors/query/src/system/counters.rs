//! `sys.counters`: the counters of users.
//!
//! Names and modes are in the directory. Only an Obelisk knows the values, so it is called only if
//! the query uses them. After a call has failed, the remaining values are NULL, so that the query
//! does not wait for each of them.

use super::SystemSources;
use super::table::SystemColumnType::{Number, Text, Unsigned};
use super::table::{
    RequestedColumns, Row, RowStream, SystemTableDefinition, TableAccess, number, text_of,
};
use futures::{StreamExt, stream};
use pyralog_directory::CounterEntry;
use pyralog_model::{CounterMode, CounterNumber, ResourceType};
use pyralog_pharaoh::{CounterView, Pharaoh};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Values that are requested at the same time.
const ASKED_AT_ONCE: usize = 32;

pub static COUNTERS: SystemTableDefinition = SystemTableDefinition {
    name: "counters",
    meaning: "the counters",
    access: TableAccess::Rows(|caller, row| {
        caller.may_see(ResourceType::Counter, text_of(&row[0]))
    }),
    columns: &[
        ("name", Text, "the counter's name"),
        ("number", Number, "the counter's number, never reused"),
        ("mode", Text, "exact: in order and without gaps; leased: in blocks, much faster"),
        ("value", Unsigned, "the last issued value; NULL while no Obelisk is available"),
        (
            "durable_bound",
            Unsigned,
            "the counter continues after this value if the Obelisk crashes",
        ),
    ],
    read,
};

fn read(sources: SystemSources, wanted: RequestedColumns) -> RowStream {
    let directory = sources.pharaoh.hub().directory();
    // The numbers of user counters have no gaps.
    let entries = (CounterNumber::FIRST_USER_COUNTER.0..)
        .map(CounterNumber)
        .map_while(move |number| directory.counter_by_number(number));
    if !wanted.has("value") && !wanted.has("durable_bound") {
        return stream::iter(entries.map(|entry| Ok(row(&entry, None)))).boxed();
    }
    let is_unavailable = Arc::new(AtomicBool::new(false));
    let requests = stream::iter(entries).map(move |entry| {
        let (pharaoh, is_unavailable) = (sources.pharaoh.clone(), Arc::clone(&is_unavailable));
        async move {
            let value = value(&pharaoh, &entry, &is_unavailable).await;
            Ok(row(&entry, value))
        }
    });
    requests.buffered(ASKED_AT_ONCE).boxed()
}

async fn value(
    pharaoh: &Pharaoh,
    entry: &CounterEntry,
    is_unavailable: &AtomicBool,
) -> Option<CounterView> {
    if is_unavailable.load(Ordering::Relaxed) {
        return None;
    }
    let found = pharaoh.counter_value(&entry.name).await;
    is_unavailable.fetch_or(found.is_err(), Ordering::Relaxed);
    found.ok()
}

fn row(entry: &CounterEntry, view: Option<CounterView>) -> Row {
    let mode = match entry.mode {
        CounterMode::Exact => "exact",
        CounterMode::Leased => "leased",
    };
    vec![
        entry.name.as_str().into(),
        number(entry.number.0),
        mode.into(),
        view.map(|view| view.value).into(),
        view.map(|view| view.durable_bound).into(),
    ]
}

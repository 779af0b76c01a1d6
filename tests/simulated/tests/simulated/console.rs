//! What the console and the dashboards read from a node. `tests/clients/console` tests the pages in a browser.

mod monitoring;
mod pages;

//! A secure node applies its rules to PostgreSQL clients as to all others.

use super::create;
use super::session::Session;
use pyralog_simulated::{Cluster, eventually, simulate};

/// The SQLSTATE of a missing right.
const FORBIDDEN: &str = "42501";

#[test]
fn a_session_sees_only_the_logs_that_its_user_may_read() {
    simulate(|| {
        let cluster = Cluster::plan().secure().start();
        for log in ["orders", "salaries"] {
            create(&cluster, log, 1, "n BIGINT", &[]);
        }
        let user = cluster.add_user("reader", "--consume --log=orders");
        let mut reader = Session::of(user.postgres("pyramid-1"));
        assert_eq!(reader.rows("SELECT count(*) FROM latest.orders"), ["0"]);
        for table in ["salaries", "latest.salaries", "public.missing"] {
            reader.fails(&format!("SELECT * FROM {table}"), FORBIDDEN, "may not read");
        }
        for table in ["pg_class", "pg_tables", "information_schema.columns", "sys.column_files"] {
            let listed = reader.rows(&format!("SELECT * FROM {table}")).join("\n");
            assert!(listed.contains("orders") && !listed.contains("salaries"), "{listed}");
        }
        assert_eq!(reader.rows("SELECT to_regclass('salaries')"), ["NULL"]);

        reader.rows("DECLARE held CURSOR WITH HOLD FOR SELECT * FROM orders");
        cluster.run(&["revoke", "reader", "--consume", "--log=orders"]);
        cluster.wait_for_rules();
        reader.fails("FETCH held", FORBIDDEN, "may not read");

        let logs = || cluster.sql("SELECT name FROM sys.logs");
        eventually("the audit log", logs, |names| names.iter().any(|name| name == "__audit"));
        let audited = "SELECT _offset FROM __audit WHERE _value LIKE '%postgres%' AND _value LIKE '%salaries%'";
        eventually(
            "the refusal in the audit log",
            || cluster.sql(audited),
            |rows| !rows.is_empty(),
        );
    });
}

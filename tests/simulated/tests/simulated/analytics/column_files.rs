//! Column files together with the bucket, restores and transactions.

use super::session::Session;
use super::{FILE_OFFSETS_MIN, ROWS_FROM_FILES, append, create, number, plan, wait_for_files};
use pyralog_simulated::{Bucket, TIERED, copy_folder, eventually, new_folder, simulate};
use std::fs;

const RECORDS: i64 = FILE_OFFSETS_MIN + 4;
const TOTAL: &str = "SELECT sum(n) FROM numbers";
const NODE: &str = "pyramid-1";

#[test]
fn cold_records_keep_their_files() {
    simulate(|| {
        let cluster = plan().pyramids(3).bucket(&Bucket::start()).start();
        let log = create(
            &cluster,
            "numbers",
            1,
            "n BIGINT",
            &[TIERED, &[("local.retention.bytes", "-1")]].concat(),
        );
        append(&log, (0..RECORDS).map(|n| format!("{:200}", number(n))));
        wait_for_files(&log, FILE_OFFSETS_MIN);
        let folder = format!("{}logs/{}/table/", cluster.prefix(), log.number());
        eventually("the upload", || cluster.bucket().names(&folder), |names| !names.is_empty());
        log.alter(TIERED);
        log.wait_cold_except(800);
        cluster.kill(&log.leader());
        let rows_from_files = || {
            let total = cluster.run_retrying(&["sql", "-o", "csv", TOTAL]);
            assert_eq!(total.lines().nth(1), Some(&*(0..RECORDS).sum::<i64>().to_string()));
            cluster.metric(ROWS_FROM_FILES) as i64
        };
        eventually("a read of the files in the bucket", rows_from_files, |rows| {
            *rows >= FILE_OFFSETS_MIN
        });
    });
}

/// The data directory goes back in time, except for its column files. Their offsets are used again.
#[test]
fn a_restore_refuses_later_files() {
    simulate(|| {
        let cluster = plan().pyramids(1).start();
        let log = create(&cluster, "numbers", 1, "n BIGINT", &[]);
        let (data, aside) = (cluster.data_dir(NODE), new_folder("aside"));
        cluster.stop(NODE);
        copy_folder(&data, &aside.join("backup"));
        cluster.start(NODE);
        append(&log, (0..RECORDS).map(|_| number(1)));
        wait_for_files(&log, FILE_OFFSETS_MIN);
        cluster.stop(NODE);
        fs::rename(data.join("pyramid/columns"), aside.join("columns")).unwrap();
        copy_folder(&aside.join("backup"), &data);
        cluster.set("column_files", false);
        cluster.start_with(&[NODE], &["--restored"]);
        append(&log, (0..RECORDS).map(|_| number(2)));
        cluster.stop(NODE);
        fs::rename(aside.join("columns"), data.join("pyramid/columns")).unwrap();
        cluster.set("column_files", true);
        cluster.start(NODE);
        wait_for_files(&log, FILE_OFFSETS_MIN);
        assert_eq!(Session::open(&cluster, NODE).rows(TOTAL), [(2 * RECORDS).to_string()]);
        assert!(cluster.metric(ROWS_FROM_FILES) > 0.0);
    });
}

/// A cursor reaches the last partitions after a later commit has got its column files.
#[test]
fn files_hide_what_the_snapshot_hides() {
    simulate(|| {
        const PARTITIONS: i32 = 8;
        const ROWS: i64 = PARTITIONS as i64 * RECORDS;
        let cluster = plan().start();
        let log = create(&cluster, "numbers", PARTITIONS, "n BIGINT", &[]);
        let mut producer = cluster.transactional_producer("writer");
        for (n, count) in [(1, RECORDS), (2, 200), (3, RECORDS)] {
            for partition in 0..PARTITIONS {
                producer
                    .send_values("numbers", partition, vec![number(n); count as usize])
                    .unwrap();
            }
            match n {
                1 => producer.commit().unwrap(),
                2 => producer.abort().unwrap(),
                _ => {}
            }
        }
        wait_for_files(&log, RECORDS);
        let mut session = Session::open(&cluster, NODE);
        session.rows("DECLARE slow CURSOR WITH HOLD FOR SELECT n FROM numbers");
        producer.commit().unwrap();
        wait_for_files(&log, 2 * RECORDS + 200);
        let read_early = cluster.metric(ROWS_FROM_FILES) as i64;
        assert!(read_early <= ROWS - 2 * RECORDS, "the cursor has read {read_early} rows already");
        let found = session.rows("FETCH ALL FROM slow");
        assert_eq!((found.len() as i64, found.iter().find(|row| *row != "1")), (ROWS, None));
        let counts = session.rows("SELECT n, count(*) FROM numbers GROUP BY n ORDER BY n");
        assert_eq!(counts, [format!("1,{ROWS}"), format!("3,{ROWS}")]);
        assert!(cluster.metric(ROWS_FROM_FILES) as i64 >= 3 * ROWS);
    });
}

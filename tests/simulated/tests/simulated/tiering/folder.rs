//! A folder as the bucket.

use super::{back_up, cold_log};
use pyralog_simulated::*;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// The files of a cluster that another user can read, apart from its id.
fn public_files(cluster: &Path) -> Vec<PathBuf> {
    let allows = |path: &Path, bits: u32| {
        path.metadata().is_ok_and(|found| found.permissions().mode() & bits != 0)
    };
    let is_public = |file: &PathBuf| {
        let mut folders = file.ancestors().skip(1).take_while(|folder| folder.starts_with(cluster));
        allows(file, 0o044) && folders.all(|folder| allows(folder, 0o011)) && !file.ends_with("id")
    };
    files_below(cluster).into_iter().filter(is_public).collect()
}

#[test]
fn other_users_read_only_the_tables_that_the_operator_opens() {
    simulate(|| {
        let store = new_folder("store");
        let plan = Cluster::plan().set("tier_url", store.display()).set("column_files_delay", "1s");
        let cluster = plan.start();
        cluster.log("first").create(BACKED_UP);
        back_up(&cluster);
        let fields = serde_json::json!({ "schema": "n INTEGER" });
        let log = cluster.log("rides").create_with(&[("pyralog.iceberg", "true")], fields);
        cluster.produce("rides", [r#"{"n": 1}"#]);
        back_up(&cluster);
        let folder = store.join(cluster.id());
        let table = folder.join(format!("logs/{}/table", log.number()));
        wait_until("the table", || table.join("metadata/version-hint.text").exists());
        assert_eq!(public_files(&folder), [] as [PathBuf; 0]);

        // Earlier releases left these modes.
        cluster.stop("pyramid-1");
        for file in files_below(&folder) {
            set_mode(&file, 0o644);
            let folders = file.ancestors().skip(1).take_while(|path| path.starts_with(&folder));
            folders.for_each(|path| set_mode(path, 0o755));
        }
        cluster.start("pyramid-1");
        back_up(&cluster);
        assert_eq!(public_files(&folder), [] as [PathBuf; 0]);

        set_mode(&table, 0o755);
        cluster.restart();
        back_up(&cluster);
        let public = public_files(&folder);
        assert!(
            !public.is_empty() && public.iter().all(|file| file.starts_with(&table)),
            "{public:?}"
        );
    });
}

#[test]
fn a_log_is_tiered_restored_and_swept_in_a_folder() {
    simulate(|| {
        let store = new_folder("store");
        let plan = Cluster::plan().set("tier_url", format!("file://{}", store.display()));
        let cluster = plan.set("tier_interval", "200ms").start();
        let log = cold_log(&cluster);
        cluster.restart();
        log.check();
        assert!(cluster.metric("pyralog_tier_downloaded_bytes_total") > 0.0);
        log.verify();

        let deleted = store.join(format!("{}/logs/{}", cluster.id(), log.number()));
        log.delete();
        cluster.run(&["log", "restore", &log.name]);
        assert!(!files_below(&deleted).is_empty(), "the objects are gone before the delay");
        cluster.set("tier_delete_delay", "1s");
        cluster.restart();
        eventually("the sweep of the deleted log", || files_below(&deleted), Vec::is_empty);
        back_up(&cluster);

        cluster.destroy();
        let new = Cluster::plan().set("tier_url", format!("file://{}", store.display())).start();
        new.run(&["restore", "--from", cluster.id()]);
        log.expect_as(&new, &log.name).check();
    });
}

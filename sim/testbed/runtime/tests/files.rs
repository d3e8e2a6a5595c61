//! Files, and what a crash leaves of them.

use std::collections::BTreeSet;
use std::future::pending;

use super::{see, seen, sleep_ms, with_fault};
use crate::runtime::{Fs, Instant, spawn};

/// Returns the contents that node 1 can find after a fault, if it has synced 1 and then written 2.
fn contents_after(kind: &str) -> Vec<String> {
    let fault = format!("{kind} = {{ at = '1s', nodes = [1], for = '1s' }}");
    let contents = |seed| {
        let report = script!(&with_fault(seed, &fault), |host| {
            if let Ok(file) = host.fs.open("data").await {
                see(file.read_all().await?);
            }
            let file = host.fs.open_or_create("new").await?;
            file.write_all_at(&[1], 0).await?;
            file.sync().await?;
            host.fs.rename("new", "data").await?;
            host.fs.sync_dir("/").await?;
            file.write_all_at(&[2], 0).await
        });
        seen(&report).concat()
    };
    (1..=12).map(contents).collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn only_a_power_loss_takes_an_unsynced_write() {
    assert_eq!(contents_after("crash"), ["[1]", "[2]"]);
    assert_eq!(contents_after("kill"), ["[2]"]);
}

#[test]
fn faults_of_the_disk_reach_a_sync() {
    for (kind, expected) in [("stall", "(true, 2)"), ("io_error", "(false, 0)")] {
        let scenario =
            format!("nodes = 1\nfaults = [{{ {kind} = {{ at = '1s', nodes = [1], for = '3s' }} }}]");
        let report = script!(&scenario, |host| {
            let file = host.fs.open_or_create("data").await?;
            sleep_ms(1500).await;
            let start = Instant::now();
            see((file.sync().await.is_ok(), start.elapsed().as_secs()));
            Ok(())
        });
        assert_eq!(seen(&report), [expected], "{kind}");
    }
}

#[test]
fn the_destructors_of_a_dead_node_have_no_effect() {
    struct Cleanup(Fs);

    impl Drop for Cleanup {
        fn drop(&mut self) {
            see(self.0.blocking().create_dir("clean"));
            spawn(async { panic!("a task of a dead node runs") });
        }
    }

    let report = script!(&with_fault(1, "kill = { at = '1s', nodes = [1], for = '1s' }"), |host| {
        see(host.fs.list("/").await?);
        let _cleanup = Cleanup(host.fs);
        pending().await
    });
    assert_eq!(seen(&report), ["[]"; 3]);
}

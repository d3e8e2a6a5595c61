//! Files, and what a crash leaves of them.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use super::{see, seen, sleep_ms, with_fault};
use crate::runtime::{Fs, Instant, spawn, timeout};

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

/// Returns what node 1 can find in `data`, and whether it can find `late`, after a power loss at 5 s.
macro_rules! after_power_loss {
    ($fault:expr, |$host:ident, $file:ident| $body:block) => {{
        let outcome = |seed| {
            let crash = "{ crash = { at = '5s', nodes = [1], for = '1s' } }";
            let scenario =
                format!("nodes = 1\nseed = '{seed}'\nsync = '50ms'\nfaults = [{crash}, {}]", $fault);
            let report = script!(&scenario, |$host| {
                if let Ok(file) = $host.fs.open("data").await {
                    see((file.read_all().await?, $host.fs.open("late").await.is_ok()));
                    return Ok(());
                }
                let $file = $host.fs.open_or_create("data").await?;
                $file.write_all_at(&[1], 0).await?;
                $file.sync().await?;
                $host.fs.sync_dir("/").await?;
                $body
            });
            seen(&report).concat()
        };
        Vec::from_iter((1..=16).map(outcome).collect::<BTreeSet<_>>())
    }};
}

#[test]
fn a_sync_covers_only_the_changes_before_its_start() {
    let data = after_power_loss!("", |host, file| {
        file.write_all_at(&[2], 0).await?;
        let syncing = file.clone();
        spawn(async move { syncing.sync().await });
        sleep_ms(1).await;
        file.write_all_at(&[3], 0).await
    });
    assert_eq!(data, ["([2], false)", "([3], false)"]);
    let names = after_power_loss!("", |host, file| {
        let fs = host.fs.clone();
        spawn(async move { fs.sync_dir("/").await });
        sleep_ms(1).await;
        host.fs.open_or_create("late").await.map(drop)
    });
    assert_eq!(names, ["([1], false)", "([1], true)"]);
}

#[test]
fn a_repeated_sync_does_not_save_what_a_failed_one_has_lost() {
    let data = after_power_loss!("{ io_error = { at = '2s', nodes = [1], for = '1s' } }", |host, file| {
        sleep_ms(2000).await;
        file.write_all_at(&[2], 0).await?;
        assert!(file.sync().await.is_err());
        sleep_ms(1000).await;
        assert_eq!(file.read_all().await?, [2]);
        file.sync().await
    });
    assert_eq!(data, ["([1], false)", "([2], false)"]);
}

#[test]
fn a_dropped_call_goes_on() {
    let data = after_power_loss!("", |host, file| {
        let moment = Duration::from_micros(10);
        assert!(timeout(moment, file.write_all_at(&[2], 0)).await.is_err());
        assert!(timeout(moment, host.fs.open_or_create("late")).await.is_err());
        sleep_ms(1).await;
        assert!(timeout(moment, file.sync()).await.is_err());
        assert!(timeout(moment, host.fs.sync_dir("/")).await.is_err());
        Ok(())
    });
    assert_eq!(data, ["([2], true)"]);
}

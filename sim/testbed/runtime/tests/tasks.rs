//! Tasks and timers.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use super::{see, seen, sleep_ms};
use crate::runtime::{Instant, sleep, sleep_until, spawn, system_time, timeout, yield_now};

#[test]
fn seeds_reach_every_order_of_three_tasks() {
    let order = |seed| {
        seen(&script!(&format!("nodes = 1\nseed = \"{seed}\""), |_| {
            for number in 0..3 {
                spawn(async move { see(number) });
            }
            Ok(())
        }))
    };
    assert_eq!((1..=40).map(order).collect::<BTreeSet<_>>().len(), 6);
}

#[test]
fn an_abort_stops_only_an_unfinished_task() {
    let report = script!("nodes = 1", |_| {
        let tasks = [1, 100].map(|span| spawn(sleep_ms(span)));
        sleep_ms(10).await;
        for task in tasks {
            task.abort();
            see(task.await);
        }
        Ok(())
    });
    assert_eq!(seen(&report), ["Ok(())", "Err(Aborted)"]);
}

#[test]
fn a_timeout_ends_with_its_future_or_its_deadline() {
    let report = script!("nodes = 1", |_| {
        let start = Instant::now();
        see(timeout(Duration::from_millis(20), sleep(Duration::MAX)).await);
        see(timeout(Duration::from_secs(1), sleep_ms(30)).await);
        see(start.elapsed().as_millis());
        sleep(Duration::MAX).await;
        panic!("an endless sleep has ended");
    });
    assert_eq!(seen(&report), ["Err(Elapsed)", "Ok(())", "50"]);
    let timeouts = report.trace().filter(|line| line.contains("node 1 times out")).count();
    assert_eq!(timeouts, 2, "a dropped timer does not fire");
}

#[test]
fn a_sleep_ends_after_its_deadline_and_ignores_the_wall_clock() {
    let scenario = "nodes = 1\nfaults = [{ clock_jump = { at = '1s', nodes = [1], by = '5s' } }]";
    let report = script!(scenario, |_| {
        let wall = system_time();
        let deadline = Instant::now() + Duration::from_secs(2);
        sleep_until(deadline).await;
        see(Instant::now() > deadline);
        see(system_time().duration_since(wall).map(|span| span.as_secs()));
        Ok(())
    });
    assert_eq!(seen(&report), ["true", "Ok(7)"]);
}

#[test]
fn a_task_that_never_waits_is_named() {
    let report = script!("nodes = 1", |_| {
        loop {
            yield_now().await;
        }
    });
    let failure = report.failure.expect("the run fails");
    assert_eq!(failure.kind, "spins");
    assert!(failure.to_string().contains("tasks.rs"), "{failure}");
}

#[test]
fn too_many_tasks_fail_the_run() {
    let report = script!("nodes = 1", |_| {
        loop {
            spawn(pending::<()>());
        }
    });
    let failure = report.failure.expect("the run fails");
    assert_eq!(failure.kind, "panic");
    assert!(failure.to_string().contains("20000 tasks"), "{failure}");
}

#[test]
#[should_panic(expected = "no simulated node is running")]
fn the_clock_of_no_node_cannot_be_read() {
    Instant::now();
}

#[test]
fn the_c_library_reads_the_clocks_of_the_running_node() {
    use crate::runtime::{read_clock, system_time};

    assert_eq!(read_clock(0), None);
    let report = script!("nodes = 1", |_| {
        let start = read_clock(1).expect("a node runs");
        super::sleep_ms(2000).await;
        see((read_clock(1).expect("a node runs") - start).as_secs());
        see(read_clock(0) == system_time().duration_since(std::time::UNIX_EPOCH).ok());
        Ok(())
    });
    assert_eq!(seen(&report), ["2", "true"]);
}

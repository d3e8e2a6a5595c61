//! All clocks jump far, in running nodes and during an outage (`JumpWaits`).

use chronon_core::kernel::ChrApplication;
use chronon_core::node::{AdminOp, AdminRequest, NodeInput, RepairRequest, Route};
use chronon_db::builtin::Builtin;

use super::cluster::{Cluster, LEAP_NS, RECOVERY_NS};
use crate::time::SECOND;

pub(super) fn run(cluster: &mut Cluster) -> Result<(), String> {
    expect_time(cluster, 0, "at the start")?;
    let order = AdminRequest { group: cluster.init.group, deed: AdminOp::Activate(Builtin::SCHEMA) };
    cluster.send_to_all(&NodeInput::Order { route: Route(0), order });
    expect_time(cluster, 0, "after an activation")?;

    let jump_ns = (*cluster.draw.pick(&[400, 3600, 365 * 86_400]) * SECOND) as i64;
    match cluster.draw.below(4) {
        0 => {
            set_clocks(cluster, jump_ns);
            expect_time(cluster, 0, "after a jump")?;
            accept(cluster)?;
            expect_time(cluster, jump_ns, "after an operator has accepted a jump")
        }
        1 => {
            set_clocks(cluster, -jump_ns);
            expect_no_commit(cluster)?;
            set_clocks(cluster, 0);
            expect_time(cluster, 0, "after the clocks have returned")
        }
        2 => {
            set_clocks(cluster, jump_ns);
            if cluster.nodes().len() > 1 {
                let node = cluster.any_node();
                cluster.restart(node);
                cluster.run_for(SETTLING_NS);
            }
            expect_time(cluster, 0, "while a majority remembers the time before a jump")?;
            set_clocks(cluster, 0);
            expect_time(cluster, 0, "after a jump was corrected")
        }
        _ => {
            cluster.set_clock_error(jump_ns);
            cluster.nodes().into_iter().for_each(|node| cluster.restart(node));
            cluster.run_for(SETTLING_NS);
            expect_time(cluster, jump_ns, "after a long outage")?;
            set_clocks(cluster, 0);
            expect_no_commit(cluster)?;
            accept(cluster)?;
            cluster.nodes().into_iter().for_each(|node| cluster.restart(node));
            expect_time(cluster, 0, "after an operator has set the time back")
        }
    }
}

fn set_clocks(cluster: &mut Cluster, error_ns: i64) {
    cluster.set_clock_error(error_ns);
    cluster.run_for(SETTLING_NS);
}

fn accept(cluster: &mut Cluster) -> Result<(), String> {
    for _ in 0..SETTLING_NS / SECOND {
        cluster
            .nodes()
            .into_iter()
            .try_for_each(|node| cluster.repair(node, &RepairRequest::AcceptClock).map(drop))?;
        cluster.run_for(SECOND);
    }
    Ok(())
}

/// Checks that a new entry is `lead_ns` ahead of the true time.
fn expect_time(cluster: &mut Cluster, lead_ns: i64, moment: &str) -> Result<(), String> {
    let header = cluster.write(RECOVERY_NS).ok_or_else(|| format!("a commit {moment}, but none came"))?;
    let found_ns = header.timestamp().as_nanos() as i64 - cluster.true_time_ns() as i64;
    if found_ns.abs_diff(lead_ns) > RECOVERY_NS {
        return Err(format!(
            "the log's time to be {lead_ns} ns ahead {moment}, but it is {found_ns} ns ahead"
        ));
    }
    Ok(())
}

fn expect_no_commit(cluster: &mut Cluster) -> Result<(), String> {
    match cluster.write(SECOND) {
        Some(header) => Err(format!(
            "no command while the log is far ahead of the clocks, but op {} has one",
            header.op()
        )),
        None => Ok(()),
    }
}

/// After this time, every node has decided about a jump, and has new samples of its peers' clocks.
pub(super) const SETTLING_NS: u64 = LEAP_NS + 2 * SECOND;

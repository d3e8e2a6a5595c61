//! The `[[link]]` tables of a scenario, which put nodes apart.

use std::fmt;

use super::error::Located;
use super::fault_scope::FaultScope;
use super::value::{Ns, Spanned};
use crate::env::net::Distances;
use crate::time::SECOND;
use crate::units::show_span;

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DistanceShape {
    from: Vec<Spanned<i64>>,
    to: Vec<Spanned<i64>>,
    delay: Spanned<Ns>,
}

pub(super) fn read(shapes: &[DistanceShape], scope: &FaultScope) -> Result<Distances, Located> {
    let mut distances = Distances::new();
    for DistanceShape { from, to, delay } in shapes {
        let refusal = |what: String| Err(Located::at(delay.span(), what));
        let delay_ns = delay.get_ref().0;
        if delay_ns > DELAY_NS_MAX {
            return refusal(format!("a link's delay is at most {}", show_span(DELAY_NS_MAX)));
        }
        if from.is_empty() || to.is_empty() {
            return refusal("a link needs nodes in both `from` and `to`".to_owned());
        }
        // Each pair is new or an error, so the number of nodes bounds these loops.
        for near in from {
            for far in to {
                let mut pair = [scope.node(near)?, scope.node(far)?];
                pair.sort();
                let [lower, higher] = pair;
                if lower == higher {
                    return Err(Located::at(far.span(), format!("node {lower} is in both `from` and `to`")));
                }
                if distances.insert(pair, delay_ns).is_some() {
                    let what = format!(
                        "nodes {lower} and {higher} have a delay already, which holds in both directions"
                    );
                    return Err(Located::at(far.span(), what));
                }
            }
        }
    }
    Ok(distances)
}

pub(super) fn write(f: &mut fmt::Formatter<'_>, distances: &Distances) -> fmt::Result {
    distances.iter().try_for_each(|([from, to], delay_ns)| {
        writeln!(f, "\n[[link]]\nfrom = [{from}]\nto = [{to}]\ndelay = \"{}\"", show_span(*delay_ns))
    })
}

const DELAY_NS_MAX: u64 = 10 * SECOND;

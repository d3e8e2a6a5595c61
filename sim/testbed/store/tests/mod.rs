mod files;
mod findings;
mod planted;

use super::{Store, Testbed};
use planted::Planted;

/// Returns the testbed with these options, and with no other planted bug.
fn testbed(options: &[&str]) -> Testbed {
    let mut testbed = Testbed::new::<Planted>().unwrap();
    for name in Planted::OPTIONS.iter().chain(&["lossy-sync"]).chain(options) {
        testbed = testbed.with_option(name, options.contains(name)).unwrap();
    }
    testbed
}

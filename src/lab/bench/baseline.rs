//! Runs an external replication program as a baseline: two backups, a primary and a client.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;

/// The throughput and latency that the program has printed.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Baseline {
    pub(super) per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    /// `None` unless the program prints its maximum.
    pub(super) max_ms: Option<f64>,
}

/// Runs the four processes and reads the figure that the client prints.
pub(super) fn measure(program: &Path, folder: &Path, window: u32, seconds: u64) -> anyhow::Result<Baseline> {
    let named = || format!("baseline program {}", program.display());
    let first = crate::local_cluster::adjacent_ports(3).with_context(named)?;
    let server = |role: &str, port: u16| {
        let file = folder.join(format!("baseline-{port}"));
        let child =
            Command::new(program).args([role, &port.to_string()]).arg(file).stderr(Stdio::null()).spawn();
        child.map(Server).with_context(named)
    };
    // The primary finds its backups at the two ports after its own.
    let _servers = [server("b", first + 1)?, server("b", first + 2)?, server("p", first)?];
    thread::sleep(START_WAIT);
    let client = ["c", &first.to_string(), &window.to_string(), &seconds.to_string()];
    let output = Command::new(program).args(client).output().with_context(named)?;
    let line = String::from_utf8_lossy(&output.stdout);
    parse(&line)
        .with_context(|| format!("baseline program {}: cannot parse its output {:?}", named(), line.trim()))
}

/// Parses a line such as `w=16 40000/s p50 0.40 ms p99 0.80 ms`, which may end in `max 2.1 ms`.
fn parse(line: &str) -> Option<Baseline> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let per_second = words.iter().find_map(|word| word.strip_suffix("/s"))?.parse().ok()?;
    let after = |name: &str| -> Option<f64> {
        let place = words.iter().position(|word| *word == name)?;
        words.get(place + 1)?.parse().ok()
    };
    Some(Baseline { per_second, p50_ms: after("p50")?, p99_ms: after("p99")?, max_ms: after("max") })
}

/// A child process that is killed on drop.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        // The kill fails if the process has already exited. It must be reaped either way.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The number of writes in flight, for benchmarks that have no window of their own.
pub(super) const WINDOW: u32 = 256;
/// Time for the servers to preallocate their files and connect to each other.
const START_WAIT: Duration = Duration::from_millis(1500);

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_figure_is_read_from_its_line() {
        let figure = parse("w=16     40123/s p50 0.38 ms p99 0.81 ms\n").unwrap();
        assert_eq!((figure.per_second, figure.p50_ms, figure.p99_ms), (40123.0, 0.38, 0.81));
        assert!(parse("nothing of the kind").is_none());
    }

    #[test]
    fn a_maximum_is_reported_only_if_it_was_printed() {
        assert_eq!(parse("w=1 9/s p50 1 ms p99 2 ms").unwrap().max_ms, None);
        assert_eq!(parse("w=1 9/s p50 1 ms p99 2 ms max 3 ms").unwrap().max_ms, Some(3.0));
    }
}

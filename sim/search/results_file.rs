//! Results files in JSON Lines: a header line that identifies the job, then one line per result.

pub use chronon_testbed::search::results_file::{
    LineError, Past, Results, ResultsError, read_json, read_lines,
};

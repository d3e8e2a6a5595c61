//! Records client operations in real-time order, as JSON Lines for the linearizability checker.

use std::sync::Mutex;

use serde_json::{Value, json};

/// A history of operations. Its order is real time, because clients record an invocation before
/// sending and a response after receiving it.
#[derive(Debug, Default)]
pub struct Recorder(Mutex<Recorded>);

#[derive(Debug, Default)]
struct Recorded {
    lines: Vec<String>,
    answered: usize,
    unknown: usize,
}

impl Recorder {
    pub fn invoke(&self, process: usize, f: &str, key: &str, value: &Value) {
        let event = json!({ "process": process, "type": "invoke", "f": f, "key": key, "value": value });
        self.0.lock().unwrap().lines.push(event.to_string());
    }

    pub fn ok(&self, process: usize, f: &str, key: &str, value: &Value) {
        let event = json!({ "process": process, "type": "ok", "f": f, "key": key, "value": value });
        let mut recorded = self.0.lock().unwrap();
        recorded.lines.push(event.to_string());
        recorded.answered += 1;
    }

    /// Records a compare-and-set that found a different value.
    pub fn mismatch(&self, process: usize, key: &str, value: &Value) {
        let event = json!({ "process": process, "type": "fail", "f": "cas", "key": key, "value": value, "error": "mismatch" });
        let mut recorded = self.0.lock().unwrap();
        recorded.lines.push(event.to_string());
        recorded.answered += 1;
    }

    /// Records an operation whose outcome is unknown.
    pub fn unknown(&self, process: usize, f: &str, key: &str, why: &str) {
        let event = json!({ "process": process, "type": "info", "f": f, "key": key, "error": why });
        let mut recorded = self.0.lock().unwrap();
        recorded.lines.push(event.to_string());
        recorded.unknown += 1;
    }

    /// Returns the number of operations that got a response.
    pub fn answered(&self) -> usize {
        self.0.lock().unwrap().answered
    }

    /// Returns the number of operations whose outcome is unknown.
    pub fn without_answer(&self) -> usize {
        self.0.lock().unwrap().unknown
    }

    /// Returns all events, one per line.
    pub fn text(&self) -> String {
        self.0.lock().unwrap().lines.join("\n")
    }
}

//! Feeds arbitrary bytes to the readers of history files.

use chronon_sim::checker::{End, History, Limits, MODELS, Value, check};

/// Reads `data` for every model. An error must point into the file. An accepted history must get a
/// verdict or an error, and must read back equally from JSON Lines.
pub fn histories(data: &[u8]) {
    for model in MODELS {
        match History::read_for(model, data) {
            Ok(history) => {
                let again = History::read(&json_lines(&history)).expect("the events were accepted before");
                assert_eq!(calls(&again), calls(&history));
                if let Err(error) =
                    check(model, &history, Limits { configurations_max: 100, steps_max: 1000 })
                {
                    assert!(error.to_string().starts_with("line "), "{error}");
                }
            }
            Err(error) => {
                let lines = data.split(|byte| matches!(byte, b'\n' | b'\r')).count();
                assert!((1..=lines).contains(&error.line) && error.column > 0, "{error}");
            }
        }
    }
}

/// Returns the key and the argument of each operation, and the result of each successful one.
fn calls(history: &History) -> Vec<(&Value, &Value, Option<&Value>)> {
    let all = history.operations().iter();
    all.map(|operation| match &operation.end {
        End::Ok { value, .. } => (&operation.key, &operation.value, Some(value)),
        End::Fail { .. } | End::Unknown => (&operation.key, &operation.value, None),
    })
    .collect()
}

/// Writes each of the [`calls`] as an operation of its own process.
fn json_lines(history: &History) -> String {
    let mut text = String::new();
    for (process, (key, argument, result)) in calls(history).into_iter().enumerate() {
        for (kind, value) in [("invoke", argument)].into_iter().chain(result.map(|result| ("ok", result))) {
            text +=
                &format!(r#"{{"process":{process},"type":"{kind}","f":"f","key":{key},"value":{value}}}"#);
            text.push('\n');
        }
    }
    text
}

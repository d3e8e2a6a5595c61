//! `chronon-sim example`: prints a scenario that fails, on which to try the other commands.

use crate::run::ALL_HELD;

const SCENARIO: &str = include_str!("bad-timeout.toml");

/// Prints the scenario and returns the exit status.
pub(super) fn print(json: bool) -> u8 {
    if json {
        println!("{}", serde_json::json!({ "type": "example", "scenario": SCENARIO }));
    } else {
        println!("{}", SCENARIO.trim_end());
    }
    ALL_HELD
}

#[cfg(test)]
mod tests {
    use super::SCENARIO;
    use crate::run::Cause;
    use crate::scenario::Scenario;
    use crate::standard;

    #[test]
    fn the_example_fails_until_its_timeout_is_deleted() {
        let simulation = standard::simulation();
        let failure = |text: &str| {
            let scenario = Scenario::parse(text, simulation.kinds()).expect("a scenario");
            simulation.run(scenario.run_config(), None).cause.as_ref().map(Cause::word)
        };
        assert_eq!(failure(SCENARIO), Some("Heals"));
        assert_eq!(failure(&SCENARIO.replace("view_change = \"20ms\"", "")), None);
    }
}

//! The three modes, the five workloads and the two libraries.

use crate::user::{NODE, PYTHON, User};

// The tests of the manual check that its guide shows these two fixes.
const PYTHON_FIX: &str = "node.disk.sync(lambda: node.reply(request, answer))";
const JAVASCRIPT_FIX: &str = "await node.disk.sync();";
/// A short run in which a power loss takes an acknowledged write of the examples.
const CRASH: &str = "-w lin-kv --nodes 2 --faults crash --requests 20";
const SEED: u64 = 10;

pub fn a_missing_sync_in_python_is_found_shrunk_drawn_and_fixed() {
    let user = User::new();
    let node = [&PYTHON.path(), "-S", "node.py"];
    user.expect("init python", &[], 0, &["chronon_node.py"]);
    user.expect("init python", &[], 2, &["exists"]);
    let texts = ["Linearizable", "stepped mode, replays exactly", "-S node.py"];
    user.expect(&format!("{CRASH} swarm --start {SEED} --seeds 1"), &node, 10, &texts);
    user.expect(&format!("{CRASH} shrink {SEED} --out small.toml --for 500ms"), &node, 10, &[]);
    user.expect("-w lin-kv replay small.toml --html run.html", &node, 10, &texts);
    assert!(user.read("run.html").contains("<canvas"));
    user.write("node.py", &user.read("node.py").replace("node.reply(request, answer)", PYTHON_FIX));
    user.expect(&format!("{CRASH} replay {SEED}"), &node, 0, &["stepped mode, replays exactly"]);
}

pub fn a_missing_sync_in_javascript_is_found_and_fixed() {
    let user = User::new();
    let node = [&NODE.path(), "node.mjs"];
    user.expect("init javascript", &[], 0, &["chronon_node.mjs"]);
    let run = format!("{CRASH} --mode stepped replay {SEED}");
    user.expect(&run, &node, 10, &["Linearizable"]);
    user.write(
        "node.mjs",
        &user.read("node.mjs").replace("node.reply", &format!("{JAVASCRIPT_FIX} node.reply")),
    );
    user.expect(&run, &node, 0, &[]);
}

pub fn a_merge_takes_its_labels_from_the_results() {
    let user = User::new();
    user.expect("-w echo --mode real-time swarm --seeds 1 --out results", &["true"], 12, &[]);
    user.expect("merge results --junit all.xml", &[], 12, &["answered; real-time mode, cannot be replayed"]);
    assert!(user.read("all.xml").contains(r#"name="chronon-sim exec --workload echo --mode real-time"#));
    user.expect("merge results --json", &[], 12, &[r#""mode":"real-time""#, r#""replayable":false"#]);
    user.expect("merge results --nodes 2 --junit all.xml", &[], 2, &["only reads results"]);
    assert!(user.read("all.xml").contains("before it had a verdict"));
}

/// The tests of the examples cover `lin-kv`.
pub fn each_workload_passes_a_correct_node_and_fails_a_wrong_one() {
    let user = User::new();
    let python = PYTHON.path();
    user.expect("init python", &[], 0, &[]);
    user.write("node.py", include_str!("stepped.py"));
    for (workload, finding) in [
        ("echo --nodes 1", "and got \"ECHO"),
        ("unique-ids --nodes 1", "duplicate"),
        ("broadcast", "lost"),
        ("txn-list-append --nodes 1", "append"),
    ] {
        let run = format!("-w {workload} --mode stepped --faults partition,loss --requests 40 replay 1");
        user.expect(&run, &[&python, "-S", "node.py"], 0, &[]);
        user.expect(&run, &[&python, "-S", "node.py", "wrong"], 10, &[finding]);
    }
}

pub fn no_two_requests_read_the_same_time() {
    let user = User::new();
    let python = PYTHON.path();
    user.write("node.py", include_str!("clock_ids.py"));
    let request = |id| format!("{{ id = {id}, at = '100ms', node = 1, call = 'generate' }}");
    user.write("run.toml", &format!("nodes = 1\nrequests = [{}, {}]", request(1), request(2)));
    for mode in ["stepped", "preloaded"] {
        user.expect(
            &format!("-w unique-ids --mode {mode} replay run.toml"),
            &[&python, "-S", "node.py"],
            0,
            &[],
        );
    }
}

pub fn a_swarm_does_not_resume_after_its_program_was_edited() {
    let user = User::new();
    let node = [&PYTHON.path(), "-S", "node.py"];
    let swarm = "-w unique-ids --mode stepped --nodes 1 --faults none swarm --seeds 1 --out results --resume";
    user.write("node.py", include_str!("clock_ids.py"));
    user.expect(swarm, &node, 0, &[]);
    user.expect(swarm, &node, 0, &["1 seed already done"]);
    user.write("node.py", "raise SystemExit(1)");
    user.expect(swarm, &node, 2, &["use another --out directory"]);
}

pub fn a_preloaded_program_repeats_however_it_waits() {
    let user = User::new();
    let python = PYTHON.path();
    user.write("node.py", include_str!("plain.py"));
    let run =
        "-w unique-ids --mode preloaded --nodes 1 --length 1s --requests 40 replay 1 --check-determinism";
    let texts = ["preloaded mode, replays exactly", "identical traces"];
    for style in ["spin", "sleep", "epoll"] {
        user.expect(run, &[&python, "-S", "node.py", style], 0, &texts);
    }
    let wrapper = r#"sleep 0.1; exec "$0" -S "$(echo node.py | cat)" read"#;
    user.expect(run, &["sh", "-c", wrapper, &python], 0, &texts);
}

pub fn a_program_with_threads_runs_only_in_real_time() {
    let user = User::new();
    let node = [&PYTHON.path(), "-S", "node.py", "thread"];
    user.write("node.py", include_str!("plain.py"));
    user.write(
        "run.toml",
        r#"nodes = 2
        length = "100ms"
        heal = "20s"
        timeout = "20s"
        faults = [{ pause = { at = "1ms", nodes = [1], for = "50ms" } }, { kill = { at = "9ms", nodes = [2], for = "1ms" } }]"#,
    );
    let run = "-w unique-ids replay run.toml";
    user.expect(&format!("{run} --mode preloaded"), &node, 2, &["second thread"]);
    user.expect(run, &node, 0, &["real-time mode, cannot be replayed"]);
    let wrong = [&node[..], &["wrong"]].concat();
    user.expect(&format!("{run} --json"), &wrong, 10, &[r#""mode":"real-time""#, r#""replayable":false"#]);
    user.expect("-w unique-ids --mode real-time shrink 1 --out small.toml", &wrong, 2, &[]);
}

pub fn no_flag_is_ignored_silently() {
    let user = User::new();
    user.write("run.toml", "nodes = 1");
    user.expect("-w echo --nodes 2 replay run.toml", &["true"], 12, &["--nodes shapes only seeds"]);
    user.expect("-w echo --length 2s replay run.toml", &["true"], 12, &["--length sets only the defaults"]);
    for (arguments, cause) in [
        ("swarm", "--workload is missing"),
        ("-w echo --consistency serializable", "--consistency applies only"),
        ("-w echo --mode stepped --tick 1ms", "--tick has no effect"),
        ("-w echo --mode real-time --faults clock_jump", "cannot jump"),
        ("init python", "runs no program"),
    ] {
        user.expect(arguments, &["true"], 2, &[cause]);
    }
}

//! Programs that misbehave, and the processes that they leave.

use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process};

use crate::user::User;

/// The start of a stepped node in the shell, up to its first request.
const PRELUDE: &str = r#"say() { echo "{\"src\":\"n0\",\"dest\":\"$1\",\"body\":{$2}}"; }
read line; say c0 '"type":"init_ok","in_reply_to":1,"stepped":true'; say sim '"type":"idle"'; read line"#;

/// Starts a child, and a daemon in a session of its own. All three ignore signals and record their ids.
const FAMILY: &str = "trap '' INT TERM HUP; sleep 300 & echo $! >> pids
(setsid sh -c 'echo $$; exec sleep 300' &) | head -n 1 >> pids; echo $$ >> pids";

pub fn each_misbehaviour_has_its_verdict() {
    let user = User::new();
    let run = "-w echo --mode stepped --nodes 1 --faults none replay 1";
    for (script, texts) in [
        (
            r"printf 'oh\033no %s\n' $$ >&2; exit 3",
            ["exits, node 1: it ended with exit status: 3", r"n0 stderr: oh\"],
        ),
        ("kill -KILL $$", ["exits, node 1", "SIGKILL"]),
        ("echo hello", ["protocol, node 1", "it printed `hello`"]),
        ("say n1", ["protocol, node 1", "nobody has this address"]),
        (r#"say c1 '"type":"echo_ok","in_reply_to":1'"#, ["protocol, node 1", "missing field `echo`"]),
        (
            r#"say sim '"type":"write","offset":67108864,"data":"AA=="'"#,
            ["protocol, node 1", "beyond the disk"],
        ),
        ("cat /dev/zero", ["floods, node 1", "a line of over 4 MiB"]),
        ("yes ''", ["floods, node 1", "50000 lines"]),
        ("yes >&2", ["floods, node 1", "50000 lines"]),
    ] {
        let script = format!(r#"{PRELUDE}; {script}; say sim '"type":"idle"'; read line"#);
        user.expect(run, &["sh", "-c", &script], 12, &texts);
    }
    let texts = ["hangs, node 1: it has not answered `init` within 50ms", "stopped before the end"];
    user.expect("-w echo --step-timeout 50ms swarm --jobs 1", &["sleep", "300"], 12, &texts);
    user.expect("-w echo", &["./absent"], 2, &["cannot start `./absent`"]);
}

pub fn no_descendant_outlives_a_run() {
    for (end, kind) in [("exit", "exits, node 1"), ("echo nonsense; wait", "protocol, node 1")] {
        let user = User::new();
        user.expect(
            "-w echo --mode real-time replay 1",
            &["sh", "-c", &format!("{FAMILY}; {end}")],
            12,
            &[kind],
        );
        assert_eq!(user.read("pids").lines().count(), 3);
        assert_eq!(survivors(&user), 0);
    }
}

pub fn no_descendant_outlives_a_signal() {
    for signal in [Signal::INT, Signal::KILL] {
        let user = User::new();
        user.write("pids", "");
        let mut command =
            user.command("-w echo --mode stepped replay 1", &["sh", "-c", &format!("{FAMILY}; wait")]);
        let mut simulator = command.process_group(0).stdout(Stdio::null()).spawn().unwrap();
        wait_until(|| survivors(&user) == 3);
        kill_process_group(Pid::from_child(&simulator), signal).unwrap();
        assert!(!simulator.wait().unwrap().success());
        wait_until(|| survivors(&user) == 0);
    }
}

fn survivors(user: &User) -> usize {
    let is_alive = |line: &&str| test_kill_process(Pid::from_raw(line.parse().unwrap()).unwrap()).is_ok();
    user.read("pids").lines().filter(is_alive).count()
}

#[track_caller]
fn wait_until(condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < Duration::from_secs(100), "the condition never held");
        std::thread::sleep(Duration::from_millis(10));
    }
}

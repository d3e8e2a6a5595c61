//! Executes an application's side effects as HTTP POST requests.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use chronon_core::kernel::{Attempt, AttemptDone, AttemptResult};
use chronon_core::types::{Blob, ClusterId, GroupId, Nanos};
use tokio::sync::mpsc::{self, UnboundedSender};

use super::poster::{BYTES, Post, Posted, Poster as Http, Receivers};
use super::wake::Wake;

/// A thread that posts side-effect attempts and wakes the node when they finish.
#[derive(Debug)]
pub(super) struct Webhooks {
    /// Dropping this ends the thread. Requests in flight may still take effect, but their results
    /// are discarded.
    attempts: UnboundedSender<(GroupId, Attempt)>,
    poster: Arc<Poster>,
}

#[derive(Debug)]
struct Poster {
    http: Http,
    timeout: Duration,
    ended: Mutex<Vec<(GroupId, AttemptDone)>>,
    wake: Wake,
}

impl Webhooks {
    /// Starts the thread. Finished attempts signal `wake`. An attempt fails after `timeout`.
    pub(super) fn new(
        cluster: ClusterId,
        receivers: Receivers,
        timeout: Duration,
        wake: Wake,
    ) -> io::Result<Self> {
        let http = Http::new(cluster, receivers);
        let ended = Mutex::default();
        let poster = Arc::new(Poster { http, timeout, ended, wake });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // The core bounds the number of attempts in flight.
        let (attempts, mut begun) = mpsc::unbounded_channel();
        let posting = Arc::clone(&poster);
        thread::Builder::new().name("webhooks".to_owned()).spawn(move || {
            runtime.block_on(async {
                while let Some((group, attempt)) = begun.recv().await {
                    tokio::spawn(Arc::clone(&posting).attempt(group, attempt));
                }
            });
        })?;
        Ok(Self { attempts, poster })
    }

    /// Starts an attempt. [`Webhooks::ended`] later returns its result.
    pub(super) fn execute(&self, group: GroupId, attempt: Attempt) {
        // The thread lives as long as `self`.
        let _is_begun = self.attempts.send((group, attempt));
    }

    /// Moves the attempts that have ended to `ended`.
    pub(super) fn ended(&self, ended: &mut Vec<(GroupId, AttemptDone)>) {
        ended.append(&mut self.poster.lock());
    }
}

impl Poster {
    fn lock(&self) -> MutexGuard<'_, Vec<(GroupId, AttemptDone)>> {
        // A panic cannot leave the list inconsistent.
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn attempt(self: Arc<Self>, group: GroupId, attempt: Attempt) {
        let result = self.post(group, &attempt).await;
        let Attempt { place, number, token, .. } = attempt;
        tracing::debug!(%group, %place, number, ?result, "finished an attempt to post a side effect to its webhook");
        self.lock().push((group, AttemptDone { place, number, token, result }));
        self.wake.wake();
    }

    async fn post(&self, group: GroupId, attempt: &Attempt) -> AttemptResult {
        let key = attempt.id.to_string();
        let token = format!("{group}:{}", attempt.token);
        let posted = self.http.post(Post {
            target: attempt.side_effect.target(),
            key: &key,
            token: &token,
            headers: &[],
            content_type: BYTES,
            body: attempt.side_effect.body().0.clone(),
            wants_answer: true,
            timeout: self.timeout,
        });
        match posted.await {
            Posted::Done(answer) => AttemptResult::Done(Blob::from(answer)),
            Posted::Failed { why, rest } => AttemptResult::Failed {
                why: Blob::from(why.into_bytes()),
                rest: Nanos::from_nanos(u64::try_from(rest.as_nanos()).unwrap_or(u64::MAX)),
            },
            Posted::Refused { why, .. } => AttemptResult::Refused(Blob::from(why.into_bytes())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread;
    use std::time::Duration;

    use chronon_core::kernel::{
        Attempt, AttemptResult, FencingToken, Place, Retry, SideEffect, SideEffectId,
    };
    use chronon_core::types::{Blob, ClusterId, GroupId, Hash, Nanos, Op};

    use super::Webhooks;
    use crate::allowed::Allowed;
    use crate::poster::Receivers;
    use crate::wake::Wake;

    fn attempt(target: &str) -> Attempt {
        let body = Blob::from(b"hello".to_vec());
        Attempt {
            id: SideEffectId(Hash::of(b"id")),
            place: Place { op: Op::new(3), index: 1 },
            number: 2,
            token: FencingToken(9),
            side_effect: SideEffect::new(target.to_owned(), body, Retry::default()).unwrap(),
        }
    }

    /// Posts to a receiver that responds with `answer`. Returns the result and the lines of the
    /// request.
    fn post_to(answer: &'static [u8]) -> (AttemptResult, Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/in", listener.local_addr().unwrap());
        let receiver = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            let mut lines: Vec<String> =
                reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            let mut body = [0; 5];
            reader.read_exact(&mut body).unwrap();
            lines.push(String::from_utf8(body.to_vec()).unwrap());
            stream.write_all(answer).unwrap();
            lines
        });
        let result = result_of(&url, Allowed::parse(&url).unwrap());
        (result, receiver.join().unwrap())
    }

    fn result_of(url: &str, allowed: Allowed) -> AttemptResult {
        let wake = Wake::new().unwrap();
        let receivers = Receivers::new(allowed);
        let webhooks =
            Webhooks::new(ClusterId::new(0xc1), receivers, Duration::from_secs(5), wake.clone()).unwrap();
        webhooks.execute(GroupId::new(4), attempt(url));
        wake.wait().unwrap();
        let mut ended = Vec::new();
        webhooks.ended(&mut ended);
        let (group, done) = ended.pop().unwrap();
        assert_eq!(
            (group, done.place, done.number, done.token),
            (GroupId::new(4), Place { op: Op::new(3), index: 1 }, 2, FencingToken(9))
        );
        done.result
    }

    #[test]
    fn a_receiver_gets_the_key_and_token_and_its_answer_is_returned() {
        let (result, told) = post_to(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nyes");
        assert_eq!(result, AttemptResult::Done(Blob::from(b"yes".to_vec())));
        let told: Vec<String> = told.iter().map(|line| line.to_ascii_lowercase()).collect();
        let key = format!("idempotency-key: {}", SideEffectId(Hash::of(b"id")));
        for line in [
            "post /in http/1.1",
            key.as_str(),
            "fencing-token: 4:9",
            "chronon-cluster: 000000000000000000000000000000c1",
            "hello",
        ] {
            assert!(told.iter().any(|told| told == line), "{line} in {told:?}");
        }
    }

    #[test]
    fn transient_errors_fail_and_permanent_ones_are_refused() {
        let (result, _) = post_to(b"HTTP/1.1 503 Busy\r\nRetry-After: 7\r\nContent-Length: 0\r\n\r\n");
        assert!(
            matches!(result, AttemptResult::Failed { rest, .. } if rest == Nanos::from_secs(7)),
            "{result:?}"
        );
        let (result, _) = post_to(b"HTTP/1.1 422 Nonsense\r\nContent-Length: 2\r\n\r\nno");
        assert_eq!(result, AttemptResult::Refused(Blob::from(b"422 Unprocessable Entity: no".to_vec())));
        let (result, _) =
            post_to(b"HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\nContent-Length: 0\r\n\r\n");
        assert!(matches!(result, AttemptResult::Refused(_)), "redirects are not followed: {result:?}");
        let (result, _) = post_to(b"no HTTP at all");
        assert!(matches!(result, AttemptResult::Failed { .. }), "{result:?}");
    }

    #[test]
    fn a_disallowed_target_is_not_contacted_and_backs_off() {
        let result = result_of("http://127.0.0.1:9/", Allowed::default());
        assert!(
            matches!(result, AttemptResult::Failed { rest, .. } if rest == Nanos::from_secs(30)),
            "{result:?}"
        );
    }
}

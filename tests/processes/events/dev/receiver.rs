//! A webhook receiver on loopback. The last segment of a path may list the statuses of its attempts,
//! as in `/503,200`. The body of a failure quotes the request's `Authorization`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use crate::common::wait::DELIVERY_WAIT_MAX;

pub(super) struct Receiver {
    /// Without a path.
    pub url: String,
    posts: mpsc::Receiver<Post>,
}

#[derive(Debug)]
pub(super) struct Post {
    pub path: String,
    /// By name in lower case. A repeated header has its values joined.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

impl Receiver {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, posts) = mpsc::channel();
        thread::spawn(move || listener.incoming().flatten().try_for_each(|stream| serve(&stream, &sender)));
        Self { url, posts }
    }

    pub(super) fn next(&self) -> Post {
        self.posts.recv_timeout(DELIVERY_WAIT_MAX).expect("a post in time")
    }

    /// Returns the posts that have arrived since the last call.
    pub(super) fn arrived(&self) -> Vec<Post> {
        self.posts.try_iter().collect()
    }
}

/// Answers one request. Returns `None` once the test has ended.
fn serve(mut stream: &TcpStream, posts: &mpsc::Sender<Post>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { return Some(()) };
    let mut headers = BTreeMap::<String, String>::new();
    for (name, value) in head.iter().filter_map(|line| line.split_once(": ")) {
        headers.entry(name.to_lowercase()).or_default().push_str(value);
    }
    let mut body = String::new();
    reader
        .take(headers.get("content-length").map_or(0, |length| length.parse().unwrap()))
        .read_to_string(&mut body)
        .unwrap();
    let statuses: Vec<u16> =
        path.rsplit('/').next()?.split(',').filter_map(|status| status.parse().ok()).collect();
    let attempt: usize = headers["chronon-attempt"].parse().unwrap();
    let status = statuses.get(attempt - 1).or(statuses.last()).unwrap_or(&200);
    let text = format!("you sent {}", headers.get("authorization").map_or("nothing", String::as_str));
    posts.send(Post { path: path.to_owned(), headers, body }).ok()?;
    let answer =
        format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}", text.len());
    stream.write_all(answer.as_bytes()).ok()
}

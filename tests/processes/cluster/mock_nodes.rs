//! The native client against nodes that are hard to set up, such as a deposed leader.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use chronon::client::{Client, ClientConfig, ClientError};
use chronon_core::codec::{decode, frame::read_frame};
use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::{Answer, Reply, Request};
use chronon_core::types::{Blob, ClusterId, GroupId, NodeId, Op, SessionId, View};
use chronon_wire::protocol::{
    CLIENTS, GREETING, Greeting, REPLIES, STATUS_ANSWER, STATUS_QUESTION, write_one,
};
use chronon_wire::status::StatusReport;

/// Starts a node that gives every command the same answer.
fn mock_node(node: u64, answer: Answer) -> SocketAddr {
    scripted_node(node, move |_| Some(answer.clone()))
}

/// Starts a node that takes one request on each connection. `script` returns its answer, if any.
fn scripted_node(
    node: u64,
    mut script: impl FnMut(&Command) -> Option<Answer> + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let mut incoming = BytesMut::new();
            let mut out = Vec::new();
            let mut buffer = [0; 1024];
            let frame = loop {
                match read_frame(&mut incoming).unwrap() {
                    Some(frame) => break frame,
                    None => match stream.read(&mut buffer).unwrap() {
                        0 => panic!("the client left without a request"),
                        count => incoming.extend_from_slice(&buffer[..count]),
                    },
                }
            };
            write_one(
                CLIENTS,
                GREETING,
                &Greeting { cluster: ClusterId::new(1), node: NodeId::new(node) },
                &mut out,
            );
            if frame.kind == STATUS_QUESTION {
                write_one(
                    CLIENTS,
                    STATUS_ANSWER,
                    &StatusReport { node, ..StatusReport::default() },
                    &mut out,
                );
            } else {
                let Request { group, command } = decode::<Vec<Request>>(&frame.body).unwrap().remove(0);
                let Some(answer) = script(&command) else { continue };
                let reply = Reply { group, client: command.client, number: command.number, answer };
                write_one(CLIENTS, REPLIES, &vec![reply], &mut out);
            }
            stream.write_all(&out).unwrap();
        }
    });
    address
}

#[test]
fn a_client_gets_past_a_minority_that_names_its_former_leader() {
    let stale = Answer::NotPrimary { view: View::new(1), primary: NodeId::new(1) };
    let addresses =
        vec![mock_node(1, stale.clone()), mock_node(2, stale), mock_node(3, Answer::UnknownGroup)];
    let config = ClientConfig { attempt_timeout: Duration::from_millis(200), ..ClientConfig::new(addresses) };
    let answer = Client::new(config).ask(GroupId::new(7), Blob::default());
    assert!(
        matches!(answer, Err(ClientError::UnknownGroup { group: 7 })),
        "node 3 was not asked: {answer:?}"
    );
}

#[test]
fn a_command_never_gets_the_outcome_of_an_earlier_one_that_failed() {
    let mut first: Option<Command> = None;
    let address = scripted_node(1, move |command| {
        let outcome = match &first {
            _ if command.is_registration() => Outcome::Registered { session: SessionId::new(1) },
            // The first command is executed, its answer is lost, and its retry is rejected.
            None => {
                first = Some(command.clone());
                return None;
            }
            Some(first) if first == command => return Some(Answer::UnknownGroup),
            Some(first) if first.client == command.client && first.number == command.number => {
                Outcome::Done(first.body.clone())
            }
            Some(_) => Outcome::Done(command.body.clone()),
        };
        Some(Answer::Committed { op: Op::new(1), outcome })
    });
    let mut client = Client::new(ClientConfig::new(vec![address]));
    let failure = client.ask(GroupId::new(7), Blob::from(vec![1]));
    assert!(matches!(failure, Err(ClientError::UnknownGroup { group: 7 })), "{failure:?}");
    let (_, reply) = client.ask(GroupId::new(7), Blob::from(vec![2])).unwrap();
    assert_eq!(reply.as_slice(), [2]);
}

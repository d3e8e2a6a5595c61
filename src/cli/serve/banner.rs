//! The banner that `serve --dev` prints: the location of its data, and commands to try.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::json;

use super::reachable;
use crate::output::Answer;
use chronon_server::config::TlsFiles;

/// The addresses and settings of a started node that the banner shows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Banner<'a> {
    /// Commands to try. `{grpc}` and `{nodes}` become the flags that reach the node, `{http}` its
    /// HTTP address.
    pub commands: &'a str,
    pub requests: SocketAddr,
    pub http: SocketAddr,
    pub grpc: Option<SocketAddr>,
    pub kafka: Option<SocketAddr>,
    pub tls: Option<&'a TlsFiles>,
    /// True if the requests port admits only administrators' certificates.
    pub requires_admin: bool,
    pub https: bool,
    pub has_http_api: bool,
    pub data_dir: &'a Path,
    pub is_temporary: bool,
}

impl Banner<'_> {
    pub(super) fn answer(&self) -> Answer {
        let Self { commands, requests, http, grpc, data_dir, is_temporary, .. } = *self;
        let data_dir = data_dir.display().to_string();
        let data = if is_temporary {
            format!(
                "Its data is temporary: {data_dir} is removed when the node ends.\n\
                 To keep data, start it with --data-dir DIR."
            )
        } else {
            format!("Its data is kept in {data_dir}.")
        };
        let nodes = match requests.port() {
            9100 => String::new(),
            _ => format!(" --nodes {}", reachable(requests)),
        };
        let admin = if self.requires_admin {
            " --tls-ca AUTHORITY.pem --tls-certificate ADMIN.pem --tls-key ADMIN.key"
        } else {
            ""
        };
        let curl = if self.https { "curl --cacert AUTHORITY.pem https" } else { "curl http" };
        let api = if self.has_http_api { HTTP_API } else { "" };
        let commands = format!("{commands}{api}{HEALTH}")
            .replace("curl http", curl)
            .replace("{scheme}", if self.https { "https" } else { "http" })
            .replace("{grpc}", &self.server_flags())
            .replace("{nodes}", &(nodes + admin))
            .replace("{http}", &reachable(http).to_string());
        let kafka = self
            .kafka
            .map(|kafka| format!("Kafka clients connect to {}.\n", reachable(kafka)))
            .unwrap_or_default();
        let json = json!({
            "requests": requests.to_string(),
            "http": http.to_string(),
            "grpc": grpc.map(|grpc| grpc.to_string()),
            "kafka": self.kafka.map(|kafka| kafka.to_string()),
            "data_dir": data_dir,
            "temporary": is_temporary,
        });
        Answer {
            text: format!("A single node is running. {data}\n{kafka}Try, in another terminal:\n\n{commands}"),
            json,
        }
    }

    fn server_flags(&self) -> String {
        let (scheme, tls) = match self.tls {
            None => ("http", ""),
            Some(TlsFiles { client_ca: None, .. }) => ("https", " --tls-ca AUTHORITY.pem"),
            Some(_) => ("https", " --tls-ca AUTHORITY.pem --tls-certificate YOURS.pem --tls-key YOURS.key"),
        };
        match self.grpc.map(reachable) {
            Some(grpc) if grpc.port() != 9000 || scheme != "http" => {
                format!(" --server {scheme}://{grpc}{tls}")
            }
            _ => String::new(),
        }
    }
}

/// Commands for the built-in applications. The node's own `/health` accepts any POST, so it can
/// stand in for a webhook receiver.
pub(super) const COMMANDS: &str = r#"  # Schedule an event, and wait for it
  chronon publish hello "hello in three seconds" --in 3s --id greeting{grpc}
  chronon subscribe hello --group me --count 1{grpc}

  # Repeat an event on a cron schedule
  chronon publish reports "make it" --id nightly --cron "30 2 * * *" --zone Europe/Berlin{grpc}
  chronon schedule recurring reports{grpc}

  # Post the events of a topic to a webhook endpoint
  chronon endpoint set orders shop http://{http}/health{grpc}
  chronon publish orders '{"order": 1}' --id order-1{grpc}
  chronon event watch orders order-1{grpc}

"#;

const HTTP_API: &str = r#"  # Use the HTTP API, which /openapi.json describes; the web console is at {scheme}://{http}/
  curl http://{http}/v1/topics/hello/events -d '{"id": "from-curl", "payload": "hello", "in": "3s"}'
  curl http://{http}/v1/topics/hello/events/from-curl

"#;

const HEALTH: &str = "  # Check the node\n  chronon status{nodes}\n  curl http://{http}/readyz\n";

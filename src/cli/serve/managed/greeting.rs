//! Gives the founder of a cluster a context and a join token. Any output but a terminal may be a log, and gets no secret.

use std::io::IsTerminal as _;
use std::time::Duration;

use chronon_core::types::ClusterId;
use chronon_db::catalog::access::ADMIN;
use chronon_text::format_span;
use chronon_wire::tls::Identity;
use serde_json::json;

use super::certificate::load_authority;
use super::folder::{ADMIN_TOKEN, Folder, JOIN_TOKEN, read_authority};
use super::settings::Machine;
use crate::contexts::{Contexts, Profile};
use crate::output::Answer;
use crate::status::map::Catalog;
use crate::tls::join_token::{JoinToken, LIFETIME_DEFAULT};

pub(super) fn greet(
    folder: &Folder,
    machine: &Machine,
    cluster: ClusterId,
    catalog: &Catalog,
) -> anyhow::Result<Answer> {
    let authority_file = folder.authority_file();
    let token_file = folder.path.join(ADMIN_TOKEN);
    let addresses = vec![machine.advertised(machine.requests)?];
    let join_token = JoinToken::issue(catalog, &authority_file, addresses, LIFETIME_DEFAULT)?.expose();
    folder.write(JOIN_TOKEN, &format!("{join_token}\n"))?;
    let join_file = folder.path.join(JOIN_TOKEN);
    let shown_token = std::io::stdout().is_terminal().then_some(join_token);
    let name = format!("cluster-{:08x}", cluster.get() >> 96);
    // A service may have no home directory.
    let saved = save_context(folder, machine, &name);
    let context_line = match &saved {
        Ok(()) => format!(
            "Commands of this user reach it through the context {name}, which is now the current one."
        ),
        Err(error) => format!("No context was saved: {error:#}. Create one with `chronon context set`."),
    };
    let console = format!("https://{}/", machine.advertised(machine.http)?);
    let mut text = format!(
        "Founded a cluster, with TLS and access control.\n{context_line}\n\n  \
         Authority:              {}\n  \
         Administrator's token:  {}\n  \
         Join token:             {}\n  \
         Console:                {console}\n\n\
         To add a node, copy the join token to its machine, and run this there within {}:\n\n  \
         chronon serve --data-dir DIR --join-file {JOIN_TOKEN}\n",
        authority_file.display(),
        token_file.display(),
        join_file.display(),
        format_span(LIFETIME_DEFAULT),
    );
    if let Some(token) = &shown_token {
        text += &format!("\nThe file holds this secret:\n\n  {token}\n");
    }
    let json = json!({
        "cluster": format!("{:032x}", cluster.get()),
        "context": saved.is_ok().then_some(name),
        "tls_ca": authority_file.display().to_string(),
        "token_file": token_file.display().to_string(),
        "console": console,
        "join_token_file": join_file.display().to_string(),
        "join_token": shown_token,
    });
    Ok(Answer { text, json })
}

/// The context gets copies of the token and the authority's certificate, so that it outlives this node's disk.
fn save_context(folder: &Folder, machine: &Machine, name: &str) -> anyhow::Result<()> {
    let mut contexts = Contexts::load()?;
    // With a certificate, the requests port takes the token even while the catalog has no quorum.
    let signed =
        load_authority(&folder.path)?.sign(&Identity::Admin(ADMIN.to_owned()), &[], CERTIFICATE_LIFETIME)?;
    let certificate = Contexts::keep_file(&format!("{name}-admin.pem"), &(signed.certificate + &signed.key))?;
    let profile = Profile {
        server: vec![machine.advertised(machine.grpc)?.to_string()],
        nodes: vec![machine.advertised(machine.requests)?],
        tls_ca: Some(Contexts::keep_file(
            &format!("{name}-ca.pem"),
            &read_authority(&folder.path)?.certificate,
        )?),
        tls_certificate: Some(certificate.clone()),
        tls_key: Some(certificate),
        token: Some(folder.admin_token()?),
        token_file: None,
    };
    contexts.profiles.insert(name.to_owned(), profile);
    contexts.current = Some(name.to_owned());
    contexts.save()
}

/// Nearly that of the authority.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(3600 * 24 * 3600);

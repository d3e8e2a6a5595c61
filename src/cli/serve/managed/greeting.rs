//! Gives the founder of a cluster a context and a join token.

use std::time::Duration;

use chronon_core::catalog::access::ADMIN;
use chronon_core::types::ClusterId;
use chronon_text::format_span;
use chronon_wire::tls::Identity;
use serde_json::json;

use super::certificate::load_authority;
use super::folder::{ADMIN_TOKEN, Folder, read_authority};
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
    let text = format!(
        "Founded a cluster, with TLS and access control.\n{context_line}\n\n  \
         Authority:              {}\n  \
         Administrator's token:  {}\n  \
         Console:                {console}\n\n\
         To add a node, run this on its machine within {}. Keep the token secret.\n\n  \
         chronon serve --data-dir DIR --join {join_token}\n",
        authority_file.display(),
        token_file.display(),
        format_span(LIFETIME_DEFAULT),
    );
    let json = json!({
        "cluster": format!("{:032x}", cluster.get()),
        "context": saved.is_ok().then_some(name),
        "tls_ca": authority_file.display().to_string(),
        "token_file": token_file.display().to_string(),
        "console": console,
        "join_token": join_token,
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

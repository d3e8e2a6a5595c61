//! `chronon cluster status`: the verdict, then one row for each member of each consensus group.

use chronon_text::escape_line;
use chronon_wire::status::MemberReport;
use serde_json::{Value, json};

use super::map;
use super::verdict::Verdict;
use super::{headings, kinds, or_dash, view, warn_of_unanswered};
use crate::args::NodesArgs;
use crate::output::{Answer, Format, print, table};

pub(crate) fn run(nodes: &NodesArgs, output: Format) -> anyhow::Result<Answer> {
    let survey = map::survey(nodes);
    let verdict = Verdict::of(&survey);
    let survey = survey.require_an_answer().inspect_err(|_| {
        if output == Format::Text {
            print(output, &Answer::line(verdict.to_string(), Value::Null));
        }
    })?;
    warn_of_unanswered(&survey, nodes);
    let groups = survey.groups();
    let kinds = kinds::of(&survey);

    // The membership records a peer address only for nodes that were added after the bootstrap.
    let has_added =
        groups.iter().flat_map(|(_, group)| &group.members).any(|member| member.address.is_some());
    let (leader, term) = headings(&survey);
    let header = [
        "group",
        "kind",
        "protocol",
        "epoch",
        leader,
        term,
        "member",
        "state",
        "votes",
        "durable op",
        "lag",
        "address",
    ];
    let header = header.into_iter().chain(has_added.then_some("peer address"));
    let mut rows = Vec::new();
    let mut json = Vec::new();
    for (primary, group) in groups {
        let kind = kinds.get(&group.group);
        let protocol = survey.protocol(group.group);
        let mut members = Vec::new();
        for member @ MemberReport { node, votes, address, acknowledged } in &group.members {
            let is_up = survey.is_up(*node);
            let requests = survey.address_of(*node);
            let row = [
                group.group.to_string(),
                or_dash(kind),
                protocol.to_string(),
                group.epoch.to_string(),
                primary.map_or("none".to_owned(), |node| node.to_string()),
                view(group.view),
                node.to_string(),
                if is_up { "up" } else { "down" }.to_owned(),
                if *votes { "yes" } else { "no" }.to_owned(),
                or_dash(*acknowledged),
                or_dash(group.lag(*node)),
                or_dash(requests.clone()),
            ];
            rows.push(Vec::from_iter(row.into_iter().chain(has_added.then(|| or_dash(address.clone())))));
            let mut member = json!(member);
            member["lag"] = group.lag(*node).into();
            member["up"] = is_up.into();
            member["requests"] = requests.into();
            members.push(member);
        }
        json.push(json!({
            "group": group.group, "kind": kind, "epoch": group.epoch, "primary": primary, "view": group.view,
            "protocol": protocol.name(), "leader": primary, "term": group.view,
            "head": group.head, "members": members, "health": verdict.json(),
        }));
    }
    let text = format!("{}\n\n{}", escape_line(&verdict.to_string()), table(header, rows));
    Ok(Answer { text, json: json.into() })
}

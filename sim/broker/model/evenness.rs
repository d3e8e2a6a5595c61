//! Checks that a consumer group has one mode and one filter in all partitions of its topic (`GroupAlike`).

use chronon_broker::api::Request;
use chronon_db::events::GroupView;

use super::super::history::Findings;
use super::call::Call;
use super::window::Window;

/// Returns the topic and the name of the consumer group that a call may create in a whole topic.
pub(super) fn whole_group(request: &Request) -> Option<(&str, &str)> {
    match request {
        Request::CreateGroup(call) => Some((&call.topic, &call.group)),
        Request::Claim(call) => Some((&call.topic, &call.group)),
        Request::Subscribe(call) if call.partition_id < 0 => Some((&call.topic, &call.group)),
        _ => None,
    }
}

/// Returns true if `other` may make the group of `request` differ between partitions. A subscription to one partition
/// chooses its options there, and a deletion may remove the partitions that a new one has copied.
pub(super) fn may_unbalance(other: &Request, request: &Request) -> bool {
    whole_group(request).is_some_and(|(topic, group)| match other {
        Request::Subscribe(call) => call.partition_id >= 0 && call.group == group,
        Request::DeleteGroup(call) => call.topic == topic && call.group == group,
        _ => false,
    })
}

/// Checks a call that has ended without faults. During an outage, a new group does not wait for silent partitions.
pub(super) fn check(call: &Call, window: Window<'_>, findings: &mut Findings) {
    let Some((topic, group)) = whole_group(&call.request) else { return };
    if call.may_be_uneven || window.steady(topic).is_none() {
        return;
    }
    let histories = Vec::from_iter(window.places(topic).iter().map(|place| window.groups(place, group)));
    let before = Vec::from_iter(histories.iter().filter_map(|history| history.first()?.as_ref()));
    let after = Vec::from_iter(histories.iter().filter_map(|history| history.last()?.as_ref()));
    if !is_alike(&before) {
        return;
    }
    let has_children =
        window.versions(topic).into_iter().flatten().any(|entry| !entry.layout.splits.is_empty());
    if !is_alike(&after) && has_children && call.shares_group {
        return findings.waive("GroupAlike: one of two founders may not have known of the first split");
    }
    findings.check("GroupAlike", is_alike(&after), || {
        let options = Vec::from_iter(after.iter().map(|view| &view.options));
        format!(
            "expected consumer group {group} of topic {topic} to have one mode and one filter, but after {:?} its \
             partitions have {options:?}",
            call.request
        )
    });
}

fn is_alike(views: &[&GroupView]) -> bool {
    views.iter().all(|view| {
        view.options.mode == views[0].options.mode && view.options.filter == views[0].options.filter
    })
}

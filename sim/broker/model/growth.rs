//! The calls that add partitions or consensus groups, and the allotments that permit or refuse them. The
//! calm trials check the exact count.

use chronon_broker::api::Request;
use chronon_db::catalog::access::Allotment;

use super::rights::Viewer;
use super::window::Window;

/// Returns true if a call that has succeeded needed no dedicated group, or its caller may found some.
pub(super) fn is_permitted(request: &Request, viewers: &[Viewer], window: Window<'_>) -> bool {
    // With a count, a split may only repeat an earlier one.
    let may_repeat = matches!(request, Request::SplitTopic(call) if call.from.is_some());
    may_repeat
        || founds_groups(request, window).contains(&false)
        || viewers.iter().any(Viewer::is_unrestricted)
        || allotments(viewers, window).iter().any(|allotment| allotment.groups > 0)
}

/// Returns true if the call may have needed a dedicated group while its caller could found none.
pub(super) fn may_be_denied(request: &Request, viewers: &[Viewer], window: Window<'_>) -> bool {
    founds_groups(request, window).contains(&true)
        && allotments(viewers, window).iter().any(|allotment| allotment.groups == 0)
}

/// Returns true if a quota of partitions applied to the call. No run reaches the default share.
pub(super) fn has_quota(request: &Request, viewers: &[Viewer], window: Window<'_>) -> bool {
    use Request as R;
    matches!(request, R::CreateTopic(_) | R::SplitTopic(_) | R::CreateLog(_) | R::GrowLog(_))
        && allotments(viewers, window).iter().any(|allotment| allotment.partitions > 0)
}

/// Tells for each version of the call's topic whether a new partition needs a group of its own.
fn founds_groups(request: &Request, window: Window<'_>) -> Vec<bool> {
    let topic = match request {
        Request::CreateTopic(call) => return vec![call.dedicated.is_some()],
        Request::SplitTopic(call) => &call.topic,
        Request::GrowLog(call) => &call.topic,
        _ => return vec![false],
    };
    window
        .versions(topic)
        .iter()
        .map(|entry| entry.is_some_and(|entry| entry.layout.dedicated.is_some()))
        .collect()
}

/// Returns the allotments that the callers other than administrators had during the call.
fn allotments(viewers: &[Viewer], window: Window<'_>) -> Vec<Allotment> {
    let tenants = viewers.iter().filter(|viewer| !viewer.is_unrestricted()).flat_map(|viewer| &viewer.0);
    tenants
        .flat_map(|(name, _)| window.catalogs().map(move |catalog| catalog.access.allotment(name)))
        .collect()
}

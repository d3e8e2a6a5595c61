//! Draws the webhooks that have options of their own or a tenant, and the endpoints that have a filter.

use chronon_broker::api::{
    IfKnown, SendWebhook, SetFilteredEndpoint, WEBHOOK_METHODS, WebhookTerms, WebhookTiming,
};

use super::super::names::{BAD_METHOD, MIX_ORIGIN, MIX_TENANT, MIX_TENANT_ORIGINS};
use super::scene::{Scene, job_options};
use super::{schedules, topics};

pub(super) fn send(scene: &mut Scene<'_>) -> Option<SendWebhook> {
    let mut webhook = schedules::webhook(scene)?;
    webhook.timing = WebhookTiming::Once(scene.due());
    let mut tenant = String::new();
    if scene.draw.coin() {
        MIX_TENANT.clone_into(&mut tenant);
        webhook.url = webhook.url.replace(MIX_ORIGIN, &scene.text(&MIX_TENANT_ORIGINS));
    } else if !webhook.id.is_empty() {
        // Such an id belongs to its caller. The model does not follow that, so no other call names one.
        webhook.id = format!("own-{}", scene.draw.below(2));
    }
    let mut job = job_options::options(scene);
    job_options::spoil(scene, &mut job);
    job.wait_max = job.wait_max.filter(|_| webhook.if_known != IfKnown::Duplicate || scene.one_in(8));
    let terms = WebhookTerms {
        method: match scene.draw.below(20) {
            0 => BAD_METHOD.to_owned(),
            1..10 => scene.text(&WEBHOOK_METHODS),
            _ => String::new(),
        },
        secret: if scene.one_in(3) { format!("whsec_{:032}", scene.serial()) } else { String::new() },
    };
    Some(SendWebhook { webhook, tenant, terms, job, coverage: scene.coverage() })
}

pub(super) fn set_filtered_endpoint(scene: &mut Scene<'_>) -> Option<SetFilteredEndpoint> {
    Some(SetFilteredEndpoint {
        endpoint: topics::set_endpoint(scene)?,
        filter: scene.filter(1),
        starts_at_latest: scene.one_in(3),
    })
}

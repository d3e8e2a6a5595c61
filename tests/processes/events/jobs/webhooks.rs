//! The webhooks of tenants, and the filters of endpoints, through the command line.

use serde_json::json;

use crate::common::node::Node;

#[test]
fn a_tenants_webhook_keeps_its_options_and_hides_its_secret() {
    let node = Node::start("jobs-cli-webhooks");
    let secret = node.text("endpoint secret");
    let secret = secret.trim();
    let webhook = format!(
        "webhook http://127.0.0.1:1/in --id a --in 1h --tenant shop --method put --secret {secret} --max-attempts 3"
    );
    assert_eq!(node.json(&webhook)["topic"], "webhook.tenant.shop");
    assert_eq!(node.json(&webhook)["status"], "duplicate");
    let listed = node.json("event list webhook.tenant.shop --state scheduled");
    assert_eq!(listed[0]["job"], json!({ "flow": "http://127.0.0.1:1", "max_attempts": 3 }));
    assert!(!listed.to_string().contains(secret));
    assert!(node.failure("webhook http://127.0.0.1:1/in body --method get").contains("a GET has no body"));
    assert!(node.failure("webhook http://127.0.0.1:1/in --overlap skip").contains("--overlap needs"));
}

#[test]
fn the_filter_of_an_endpoint_is_fixed() {
    let node = Node::start("jobs-cli-endpoint-filter");
    node.json("topic create audit");
    node.json("endpoint set t copy topic:audit --filter kind=paid");
    node.json("endpoint set t copy --concurrency 2");
    node.json("publish t x --id a --meta kind=opened");
    assert_eq!(node.json("event show t a")["status"], "filtered");
    assert!(node.failure("endpoint set t copy --filter kind=other").contains("another filter"));
}

//! Scheduled webhooks, headers, schedule options, patterns and the clock, on a `serve --dev` node.

mod clock;
mod consuming;
mod receiver;
mod webhooks;

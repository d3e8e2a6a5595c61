//! Real processes on a real disk: they are killed, paused, misused and fed with garbage, and must keep every promise.

mod archive;
mod bench;
mod carrying;
mod client_events;
mod command_line;
mod crash_test;
mod events;
mod folder;
mod garbage;
mod history;
mod kill;
mod leaving;
mod load;
mod lost_disk;
mod membership;
mod nemesis;
mod rot;
mod silent;
mod standstill;
mod support;
mod tls;
mod transfer;
mod typed_input;
mod versions;
mod webhooks;
mod workers;

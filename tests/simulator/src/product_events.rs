//! Puts the product's `tracing` events and panics into the trace.
//!
//! The fields of an event may read the clock and allocate, and either would change the run. The
//! macros of `tracing` evaluate them between `enabled` and `event`, so the thread is an
//! [observer](kernel::begin_observation) from the one call to the end of the other.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use parking_lot::Mutex;
use seawall::raft::raft::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, Entry, EntryType,
    HardState, Message, MessageType,
};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

use crate::application::INJECTED;
use crate::environment::network;
use crate::kernel;
use crate::report::{self, Property};

#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize,
)]
pub enum Verbosity {
    /// The replica's events, and the warnings of the layers below.
    #[default]
    Events,
    /// Also Raft's log and every Raft message.
    Messages,
}

/// Formats each of Raft's protobuf types once. Call it on a thread that is not simulated.
///
/// The first time, protobuf builds the type's descriptor, which has hash tables. Each new table
/// advances its thread's `RandomState`, from which the product draws its random ids.
pub fn build_descriptors() {
    let mut entry = Entry::default();
    entry.set_entry_type(EntryType::EntryConfChange);
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgAppend);
    message.mut_entries().push(entry);
    message.mut_snapshot().mut_metadata().mut_conf_state().mut_voters().push(1);
    let mut change = ConfChangeSingle::default();
    change.set_change_type(ConfChangeType::RemoveNode);
    let mut changes = ConfChangeV2::default();
    changes.set_transition(ConfChangeTransition::Explicit);
    changes.mut_changes().push(change);
    std::hint::black_box(format!("{:?}", (message, changes, ConfChange::default(), HardState::default())));
}

pub fn install(verbosity: Verbosity) {
    tracing::subscriber::set_global_default(TraceSubscriber(verbosity)).expect("a run installs one");
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.to_string().replace('\n', " ");
        if !message.contains(INJECTED) {
            report::fail(Property::NoPanic, message);
        }
    }));
}

/// The number of times that this warning has been seen.
fn count_repetition(text: &str) -> u64 {
    static COUNTS: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());
    *COUNTS.lock().entry(text.to_owned()).and_modify(|count| *count += 1).or_insert(1)
}

/// Shrinking is routine for the log, but a rare state that the search must reach.
fn is_about_shrinking(metadata: &Metadata<'_>) -> bool {
    metadata.module_path() == Some("seawall::wal::manager::shrink")
}

impl Verbosity {
    fn shows(self, metadata: &Metadata<'_>) -> bool {
        let is_wanted = match (self, metadata.target()) {
            (Verbosity::Messages, "seawall::node" | "seawall::raft" | "seawall::replica") => true,
            (_, "seawall::raft") => false,
            (_, "seawall::replica") => *metadata.level() <= Level::INFO,
            _ => *metadata.level() <= Level::WARN,
        };
        metadata.is_event() && (is_wanted || is_about_shrinking(metadata))
    }
}

fn record(event: &Event<'_>) {
    let mut line = Line::default();
    event.record(&mut line);
    let site = network::site_of(kernel::current_process());
    let text = format!("    {site}: {}{}", line.message, line.fields);
    let is_detail = !Verbosity::Events.shows(event.metadata());
    if !is_detail {
        report::reached(&line.message);
    }
    let is_warning = *event.metadata().level() <= Level::WARN;
    if is_warning && !count_repetition(&text).is_power_of_two() {
        return;
    }
    if is_detail {
        report::note_detail(text);
    } else {
        report::note(text);
    }
}

struct TraceSubscriber(Verbosity);

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        }
        .expect("a string accepts all text");
    }
}

impl Subscriber for TraceSubscriber {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // With `always`, the macros would not call `enabled`.
        if self.0.shows(metadata) { Interest::sometimes() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let is_shown = self.0.shows(metadata);
        if is_shown {
            kernel::begin_observation();
        }
        is_shown
    }

    fn event(&self, event: &Event<'_>) {
        record(event);
        kernel::end_observation();
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

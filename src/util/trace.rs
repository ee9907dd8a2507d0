//! Spans and events for `tracing`; empty without that feature.
//!
//! Spans: `open` with `recovery` in it, `rotation`, `prepare`, `seal`, `release`, `purge`, `close`.
//!
//! Targets: `seawall` for the log, `seawall::groups` for the purge thread, `seawall::node` for the
//! Raft driver, and `seawall::raft` for the raft crate's own log output.

/// `event!(level, target: "...", key = value, ..., "message")`.
#[cfg(feature = "tracing")]
macro_rules! event {
    ($level:ident, target: $target:literal, $($body:tt)+) => { ::tracing::$level!(target: $target, $($body)+) };
    ($level:ident, $($body:tt)+) => { ::tracing::$level!(target: "seawall", $($body)+) };
}

/// Without the `tracing` feature the fields are type-checked but never evaluated.
#[cfg(not(feature = "tracing"))]
macro_rules! event {
    ($level:ident, target: $target:literal, $($key:ident = $value:expr,)* $message:literal) => {
        if false { $(let _ = &$value;)* }
    };
    ($level:ident, $($key:ident = $value:expr,)* $message:literal) => {
        if false { $(let _ = &$value;)* }
    };
}

/// `let _span = span!(LEVEL, "name", key = value, ...);`: entered until the value is dropped.
#[cfg(feature = "tracing")]
macro_rules! span {
    ($level:ident, $($body:tt)+) => {
        ::tracing::span!(target: "seawall", ::tracing::Level::$level, $($body)+).entered()
    };
}

/// Without the `tracing` feature the fields are type-checked but never evaluated.
#[cfg(not(feature = "tracing"))]
macro_rules! span {
    ($level:ident, $name:literal $(, $key:ident = $value:expr)*) => {{
        if false { $(let _ = &$value;)* }
        $crate::util::trace::NoSpan
    }};
}

/// The placeholder for a span when the `tracing` feature is disabled.
#[cfg(not(feature = "tracing"))]
pub(crate) struct NoSpan;

pub(crate) use {event, span};

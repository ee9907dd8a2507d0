//! Reloads a host's certificates from their files, and warns before they expire.

use std::sync::Arc;

use tokio::time::sleep;

use crate::context::Context;
use crate::context::telemetry::event;
use crate::error::Error;
use crate::network::tls::{Expiry, Tls};
use crate::reason::TroubleReason;

const CERTIFICATE_TICKS: u64 = 100;

/// Returns the task, which runs for as long as the host does.
pub(crate) fn run(tls: Tls, context: Arc<Context>) -> impl Future<Output = ()> {
    // On the caller's thread, which may have a recorder of its own.
    let remaining = context.metrics.host_gauge("seawall_replica_certificate_remaining_seconds");
    let expiring = context.metrics.host_gauge("seawall_replica_certificate_expiring");
    async move {
        loop {
            if let Some(expiry) = tls.expiry() {
                remaining.set(expiry.remaining as f64);
                expiring.set(f64::from(u8::from(expiry.is_near)));
                if expiry.is_near {
                    context.troubles.record(TroubleReason::Certificate, warning(expiry));
                }
            }
            sleep(context.settings.ticks(CERTIFICATE_TICKS)).await;
            if tls.has_files() {
                reload(tls.clone(), &context).await;
            }
        }
    }
}

async fn reload(tls: Tls, context: &Context) {
    let member = context.id;
    match context.tasks.block(move || tls.reload(member)).await.unwrap_or_else(|e| Err(Error::invalid(e))) {
        Ok(true) => event!(info, "certificates reloaded", member = member),
        Ok(false) => {}
        Err(e) => context
            .troubles
            .record(TroubleReason::Certificate, format_args!("the previous certificates stay in use: {e}")),
    }
}

/// The text changes rarely, so that the repetitions are counted as one trouble.
fn warning(expiry: Expiry) -> String {
    match expiry.remaining {
        ..0 => "this member's certificate has expired, and new connections fail: renew it".to_owned(),
        0..86_400 => "this member's certificate expires within a day: renew it".to_owned(),
        seconds => {
            format!("this member's certificate expires within {} days: renew it", seconds / 86_400 + 1)
        }
    }
}

//! Certificates that are replaced while the hosts run.

use tokio::time::sleep;

use super::Step;
use crate::application::Process;
use crate::environment::certificates::{RotationStage, STAGES_PER_ROTATION};
use crate::environment::network;
use crate::operator::server::Server;
use crate::report::{self, Property, fail};

/// The stage of the certificates that a machine uses, or would use if it started now.
fn stage_of(server: &Server) -> RotationStage {
    match server.process() {
        Some(process) => *process.rotation_stage.lock(),
        None => server.state().rotation_stage,
    }
}

/// Gives a running host its certificates of a stage, and then two that its peers would refuse.
async fn install(process: &'static Process, stage: RotationStage) -> Option<()> {
    let site = process.boot.site;
    let usable = stage.tls_of(process.id());
    let unusable = [stage.tls_of(process.id() + 1), stage.untrusted_tls_of(process.id())];
    let installing = async move {
        let host = process.service()?.host;
        // Another rotation may have been faster.
        (*process.rotation_stage.lock() < stage).then_some(())?;
        report::called("Host::set_tls");
        if let Err(e) = host.set_tls(&usable) {
            fail(Property::CertificatesRenew, format!("{site} refuses its new certificate: {e}"));
        }
        *process.rotation_stage.lock() = stage;
        if unusable.iter().any(|tls| host.set_tls(tls).is_ok()) {
            fail(Property::CertificatesRenew, format!("{site} takes a certificate that its peers refuse"));
        }
        Some(())
    };
    process.call(installing).await?
}

impl Step {
    /// Replaces the authority of the cluster. No host begins a stage before all have completed the
    /// one before.
    pub(super) async fn rotate_certificates(&mut self) -> Option<()> {
        let world = self.world;
        self.begin("all hosts");
        for _ in 0..STAGES_PER_ROTATION {
            let stage = world.servers.iter().map(stage_of).min()?.next();
            for server in self.random.sample(&world.servers, usize::MAX) {
                let configured = server.state().rotation_stage;
                server.state().rotation_stage = configured.max(stage);
                if let Some(process) = server.process() {
                    install(process, stage).await;
                }
                // Only new connections use the new certificates.
                if self.random.one_in(3) {
                    network::reset_connections(server.site);
                }
                sleep(self.random.millis(1..=500)).await;
            }
        }
        // The new process cannot talk to a host that has kept its old certificates.
        let server = self.pick_server();
        if server.process().is_some() && self.random.one_in(2) {
            world.restart(server);
        }
        Some(())
    }
}

//! A certificate service, whose authority is replaced from time to time.

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use seawall_replica::Tls;

/// A rotation has three stages: trust the next authority, use its certificate, distrust the last.
pub const STAGES_PER_ROTATION: usize = 3;

/// The number of stages that a host has completed. Hosts in adjacent stages accept each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RotationStage(usize);

impl RotationStage {
    pub fn next(self) -> RotationStage {
        RotationStage(self.0 + 1)
    }

    /// The certificates of a member in this stage.
    pub fn tls_of(self, member: u64) -> Tls {
        let issuer = (self.0 + 1) / STAGES_PER_ROTATION;
        self.issued_by(issuer, member)
    }

    /// The member's certificate from an authority that no host in this stage trusts.
    pub fn untrusted_tls_of(self, member: u64) -> Tls {
        self.issued_by(self.0 / STAGES_PER_ROTATION + 2, member)
    }

    fn issued_by(self, issuer: usize, member: u64) -> Tls {
        static AUTHORITIES: Mutex<Vec<CertifiedIssuer<'static, KeyPair>>> = Mutex::new(Vec::new());
        let trusted = self.0 / STAGES_PER_ROTATION..=self.0.div_ceil(STAGES_PER_ROTATION);
        let mut authorities = AUTHORITIES.lock();
        for number in authorities.len()..=issuer.max(*trusted.end()) {
            authorities.push(new_authority(number));
        }
        let trusted: String = authorities[trusted].iter().map(CertifiedIssuer::pem).collect();
        let key = new_key();
        let request = CertificateParams::new([format!("member-{member}")]).expect("the name is valid");
        let certificate = request.signed_by(&key, &authorities[issuer]).expect("the authority can sign");
        Tls::from_pem(trusted.as_bytes(), certificate.pem().as_bytes(), key.serialize_pem().as_bytes())
            .expect("the key is that of the certificate")
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("ring has this algorithm")
}

fn new_authority(number: usize) -> CertifiedIssuer<'static, KeyPair> {
    let mut request = CertificateParams::default();
    request.distinguished_name.push(DnType::CommonName, format!("authority-{number}"));
    request.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(request, new_key()).expect("the key can sign")
}

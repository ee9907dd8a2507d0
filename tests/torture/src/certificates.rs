//! Issues the TLS certificates of a round.

use std::fs;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::Fallible;

/// Writes a new authority and a certificate for each member, under the names that the nodes expect.
pub(crate) fn issue(dir: &Path, members: &[u64]) -> Fallible<()> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    fs::create_dir_all(dir)?;
    fs::write(dir.join("ca.pem"), authority.pem())?;
    for id in members {
        let name = format!("member-{id}");
        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new([name.clone()])?.signed_by(&key, &authority)?;
        fs::write(dir.join(format!("{name}.pem")), certificate.pem())?;
        fs::write(dir.join(format!("{name}.key")), key.serialize_pem())?;
    }
    Ok(())
}

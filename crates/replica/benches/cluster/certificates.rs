//! Certificates for the three members, in the directory that has their logs.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use seawall_replica::Tls;

use crate::Failure;

pub(crate) fn create(dir: &Path) -> Result<(), Failure> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    std::fs::write(dir.join("ca.pem"), authority.pem())?;
    for id in 1..=3 {
        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new([format!("member-{id}")])?.signed_by(&key, &authority)?;
        std::fs::write(dir.join(format!("{id}.pem")), certificate.pem())?;
        std::fs::write(dir.join(format!("{id}.key")), key.serialize_pem())?;
    }
    Ok(())
}

/// The certificate of the member whose log is in `log_dir`.
pub(crate) fn load(log_dir: &Path) -> Result<Tls, Failure> {
    let authority = log_dir.with_file_name("ca.pem");
    Ok(Tls::from_files(authority, log_dir.with_extension("pem"), log_dir.with_extension("key"))?)
}

//! Runs the service as real processes, with kills, membership changes, restarts and TLS.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A member's process, which is killed when dropped.
struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn start(id: u16, dir: &Path, flags: &[&str]) -> Member {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jobs"));
    Member(command.arg(id.to_string()).args(flags).current_dir(dir).stdout(Stdio::null()).spawn().unwrap())
}

/// Sends one request. Returns `None` if the member is down or answers 503.
fn once(id: u16, request: &str, body: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", 7400 + id)).ok()?;
    let length = body.len();
    write!(
        stream,
        "{request} HTTP/1.1\r\nhost: jobs\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    (!head.contains(" 503 ")).then(|| body.to_owned())
}

fn ask(id: u16, request: &str, body: &str) -> String {
    let begun = Instant::now();
    loop {
        match once(id, request, body) {
            Some(answer) => return answer,
            None if begun.elapsed() > Duration::from_mins(1) => panic!("{request}: no answer"),
            None => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

/// Repeats a change until the list of jobs shows it. It checks the list first, because an
/// unanswered request may have taken effect.
fn change(id: u16, request: &str, body: &str, shows: &str) {
    let begun = Instant::now();
    while !ask(id, "GET /jobs", "").contains(shows) {
        assert!(begun.elapsed() < Duration::from_mins(1), "{request}: no effect");
        let answer = once(id, request, body);
        assert!(answer.as_ref().is_none_or(|job| job.contains(shows)), "{answer:?}");
    }
}

/// Members have fixed ports, so tests take turns by holding a port that no member uses.
fn port_lock() -> TcpListener {
    let begun = Instant::now();
    loop {
        match TcpListener::bind(("127.0.0.1", 7400)) {
            Ok(port_lock) => return port_lock,
            Err(e) => assert!(begun.elapsed() < Duration::from_mins(10), "port 7400: {e}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn jobs_survive_the_loss_of_the_leader() {
    let _port_lock = port_lock();
    let dir = tempfile::tempdir().unwrap();
    let mut members: Vec<_> = (1..=3).map(|id| (id, start(id, dir.path(), &[]))).collect();
    let added = r#"{"id":1,"what":"wash <b>the car</b>","worker":null"#;
    change(1, "POST /jobs", "wash <b>the car</b>", added);
    change(2, "POST /take/ann", "", r#""worker":"ann""#);
    assert!(ask(3, "POST /take/bob", "").is_empty(), "it is Ann's");

    let begun = Instant::now();
    let leader = loop {
        let status: serde_json::Value = serde_json::from_str(&ask(2, "GET /status", "")).unwrap();
        if let Some(leader) = status["leader"].as_u64() {
            break leader as u16;
        }
        assert!(begun.elapsed() < Duration::from_mins(1), "nobody leads: {status}");
        std::thread::sleep(Duration::from_millis(100));
    };
    members.retain(|(id, _)| *id != leader);
    let (alive, _) = members[0];
    assert!(ask(alive, "POST /finish/1", "").contains(r#""done":true"#));
    assert!(ask(alive, "GET /", "").contains("Jobs, as member"));

    // Replace the dead member: remove it first, then add the new one.
    members.push((4, start(4, dir.path(), &["--first-start"])));
    ask(alive, &format!("DELETE /members/{leader}"), "");
    // A member learns the spare addresses only when its `init` has returned.
    let begun = Instant::now();
    while let refusal = ask(alive, "PUT /members/4", "")
        && !refusal.is_empty()
    {
        assert!(begun.elapsed() < Duration::from_mins(1), "{refusal}");
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(ask(4, "GET /jobs", "").contains(r#""done":true"#));
}

#[test]
fn members_that_restart_before_they_have_met_still_found_their_group() {
    let _port_lock = port_lock();
    let dir = tempfile::tempdir().unwrap();
    for id in 1..=3 {
        let _alone = start(id, dir.path(), &["--first-start"]);
        assert!(ask(id, "GET /status", "").contains(r#""awaits_init":true"#));
    }
    let _members: Vec<_> = (1..=3).map(|id| start(id, dir.path(), &["--restart"])).collect();
    change(2, "POST /jobs", "sweep", "sweep");
}

/// Writes an authority and the certificates of three members.
fn write_certificates(dir: &Path) {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    std::fs::write(dir.join("ca.pem"), authority.pem()).unwrap();
    for name in (1..=3).map(|id| format!("member-{id}")) {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new([name.clone()]).unwrap().signed_by(&key, &authority).unwrap();
        std::fs::write(dir.join(format!("{name}.pem")), certificate.pem()).unwrap();
        std::fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
}

#[test]
fn start_flags_tls_metrics_and_sigterm() {
    let _port_lock = port_lock();
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write_certificates(dir);
    assert!(!start(1, dir, &["--restart"]).0.wait().unwrap().success(), "there is nothing to restart");
    let mut members: Vec<_> = (1..=3).map(|id| start(id, dir, &["--first-start", "--tls", "."])).collect();
    change(1, "POST /jobs", "sweep", "sweep");
    assert!(
        ask(1, "GET /metrics", "")
            .contains(r#"seawall_replica_proposals_total{member="1",outcome="applied"}"#)
    );

    let mut first = members.remove(0);
    if cfg!(unix) {
        assert!(Command::new("kill").arg(first.0.id().to_string()).status().unwrap().success());
        assert!(first.0.wait().unwrap().success(), "SIGTERM is a graceful shutdown");
    }
    drop(first);
    assert!(
        !start(1, dir, &["--first-start", "--tls", "."]).0.wait().unwrap().success(),
        "it has run before"
    );
    members.push(start(1, dir, &["--restart", "--tls", "."]));
    assert!(ask(1, "GET /jobs", "").contains("sweep"));
}

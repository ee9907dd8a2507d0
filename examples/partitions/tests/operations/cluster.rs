//! Broker processes on loopback, and the `seawall` command that operates them.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use seawall_test_support::ports::free_address;
use serde_json::Value;
use tempfile::TempDir;

pub const HOSTS: u64 = 5;

/// The program in `SEAWALL_CLI`, or else one that is built now.
pub fn cli() -> &'static Path {
    static CLI: OnceLock<PathBuf> = OnceLock::new();
    CLI.get_or_init(|| {
        std::env::var_os("SEAWALL_CLI").map(PathBuf::from).unwrap_or_else(|| {
            // Selecting a test of the workspace reuses the libraries that `cargo test --workspace`
            // has built.
            let build =
                "build --workspace --test=import --features=seawall-cli/cluster --message-format=json";
            let output = seawall_test_support::process::cargo().args(build.split(' ')).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
            let mut of_cli = messages.map(Result::unwrap).filter(|it| it["target"]["name"] == "seawall");
            of_cli.find_map(|message| message["executable"].as_str().map(PathBuf::from)).unwrap()
        })
    })
}

fn write_certificates(dir: &Path) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    std::fs::write(dir.join("ca.pem"), authority.pem()).unwrap();
    for name in (1..=HOSTS).map(|id| format!("member-{id}")).chain(["admin".to_owned()]) {
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new([name.clone()]).unwrap().signed_by(&key, &authority).unwrap();
        std::fs::write(dir.join(format!("{name}.pem")), certificate.pem()).unwrap();
        std::fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
}

struct Addresses {
    member: String,
    admin: String,
    http: String,
}

pub struct Cluster {
    addresses: BTreeMap<u64, Addresses>,
    processes: BTreeMap<u64, Child>,
    frozen: Vec<Child>,
    mounted: Vec<PathBuf>,
    started: Instant,
    dir: TempDir,
    _alone: MutexGuard<'static, ()>,
}

/// A cluster under load takes all cores of a small machine, so one runs at a time.
static ALONE: Mutex<()> = Mutex::new(());

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in Vec::from_iter(self.processes.keys().copied()) {
            self.kill(id);
        }
        for process in &mut self.frozen {
            drop(process.kill().and_then(|()| process.wait()));
        }
        for mounted in &self.mounted {
            drop(Command::new("umount").arg(mounted).status());
        }
        for id in (1..=HOSTS).filter(|_| std::thread::panicking()) {
            let errors = std::fs::read_to_string(self.dir.path().join(format!("{id}.err")));
            println!("host {id} said: {}", errors.unwrap_or_default());
        }
    }
}

impl Cluster {
    pub fn new() -> Cluster {
        cli();
        let alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        let dir = TempDir::new().unwrap();
        write_certificates(dir.path());
        let addresses =
            |id| (id, Addresses { member: free_address(), admin: free_address(), http: free_address() });
        Cluster {
            addresses: (1..=HOSTS).map(addresses).collect(),
            processes: BTreeMap::new(),
            frozen: Vec::new(),
            mounted: Vec::new(),
            started: Instant::now(),
            dir,
            _alone: alone,
        }
    }

    pub fn dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    pub fn backups(&self) -> PathBuf {
        self.dir.path().join("backups")
    }

    /// Gives a host a file system of its own.
    pub fn mount(&mut self, id: u64, mebibytes: u64) {
        std::fs::create_dir(self.dir(id)).unwrap();
        let options = ["-t", "tmpfs", "-o", &format!("size={mebibytes}m"), "tmpfs"];
        assert!(Command::new("mount").args(options).arg(self.dir(id)).status().unwrap().success());
        self.mounted.push(self.dir(id));
    }

    pub fn http(&self) -> Vec<String> {
        self.addresses.values().map(|addresses| addresses.http.clone()).collect()
    }

    /// A host is told only of those with lower ids, apart from the first three.
    pub fn start(&mut self, id: u64, create: u64) {
        self.start_among(id, id.max(3), create);
    }

    /// Starts a host with the addresses of the hosts from 1 to `last`.
    pub fn start_among(&mut self, id: u64, last: u64, create: u64) {
        let hosts: Vec<_> = self.addresses.range(..=last).map(|(_, it)| &*it.member).collect();
        let Addresses { admin, http, .. } = &self.addresses[&id];
        let errors =
            File::options().create(true).append(true).open(self.dir.path().join(format!("{id}.err")));
        let mut command = Command::new(env!("CARGO_BIN_EXE_partitions"));
        command.arg(id.to_string()).arg(self.dir(id)).arg("--certificates").arg(self.dir.path());
        command.arg("--backups").arg(self.backups());
        command.args([
            "--hosts",
            &hosts.join(","),
            "--admin",
            admin,
            "--http",
            http,
            "--create",
            &create.to_string(),
        ]);
        self.processes.insert(id, command.stderr(errors.unwrap()).spawn().unwrap());
    }

    /// All that a host's processes have written to their standard error.
    pub fn errors(&self, id: u64) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("{id}.err"))).unwrap()
    }

    pub fn stop(&mut self, id: u64) {
        let mut process = self.processes.remove(&id).unwrap();
        assert!(Command::new("kill").arg(process.id().to_string()).status().unwrap().success());
        assert!(process.wait().unwrap().success());
    }

    /// Suspends a host, whose endpoint the commands then leave out.
    pub fn freeze(&mut self, id: u64) {
        let process = self.processes.remove(&id).unwrap();
        assert!(Command::new("kill").args(["-STOP", &process.id().to_string()]).status().unwrap().success());
        self.frozen.push(process);
    }

    pub fn kill(&mut self, id: u64) {
        let mut process = self.processes.remove(&id).unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// `seawall cluster` with the endpoints of the running hosts, and this certificate.
    pub fn command(&self, certificate: &str, arguments: &str) -> Command {
        let endpoints: Vec<_> = self.processes.keys().map(|id| &*self.addresses[id].admin).collect();
        let file = |name: &str| self.dir.path().join(name);
        let mut command = Command::new(cli());
        command.arg("cluster").args(arguments.split(' ')).env("SEAWALL_ENDPOINTS", endpoints.join(","));
        command.env("SEAWALL_CA", file("ca.pem")).env("SEAWALL_CERT", file(&format!("{certificate}.pem")));
        command.env("SEAWALL_CERT_KEY", file(&format!("{certificate}.key")));
        command
    }

    pub fn endpoint(&self, id: u64) -> &str {
        &self.addresses[&id].admin
    }

    /// Runs a command, and prints it with the end of its output.
    pub fn run(&self, arguments: &str, expected: i32) -> String {
        let began = Instant::now();
        let Output { status, stdout, stderr } = self.command("admin", arguments).output().unwrap();
        let text = String::from_utf8([stdout, stderr].concat()).unwrap();
        let lines: Vec<_> = text.lines().collect();
        let shown = if arguments.starts_with("status") { 40 } else { 4 };
        println!(
            "\n[{:.0?}] $ seawall cluster {arguments}  # {:.1?}",
            self.started.elapsed(),
            began.elapsed()
        );
        println!("{}", lines[lines.len().saturating_sub(shown)..].join("\n"));
        assert_eq!(status.code(), Some(expected), "{text}");
        text
    }

    pub fn status(&self) -> Value {
        serde_json::from_slice(&self.command("admin", "status --json").output().unwrap().stdout)
            .unwrap_or_default()
    }

    /// A column of the table of hosts.
    pub fn by_host(&self, column: &str) -> BTreeMap<u64, u64> {
        let cell = |host: &Value| (host["id"].as_u64().unwrap(), host[column].as_u64().unwrap());
        self.status()["hosts"].as_array().unwrap().iter().map(cell).collect()
    }
}

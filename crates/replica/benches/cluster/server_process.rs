//! Starts servers as child processes, and talks to them in lines on their standard streams.
//!
//! A server prints its address for peers and its address for clients, and reads the three addresses
//! for peers. It exits when its input ends.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use crate::Failure;

pub(crate) struct Server {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    peer_address: String,
    client_address: String,
}

/// The resources that a process has used so far.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) cpu: Duration,
    pub(crate) context_switches: u64,
}

impl Server {
    /// Starts three servers in `dir`, as `program` with these arguments.
    pub(crate) fn start_three(
        program: &Path,
        arguments: &[&str],
        dir: &Path,
    ) -> Result<Vec<Server>, Failure> {
        let start = |id| Server::spawn(Command::new(program).args(arguments), id, dir);
        let mut servers = ["1", "2", "3"].map(start).into_iter().collect::<Result<Vec<_>, _>>()?;
        let addresses = peer_addresses(&servers);
        servers.iter_mut().try_for_each(|server| writeln!(server.input, "{}", addresses.join(" ")))?;
        Ok(servers)
    }

    /// Starts the third server again, under the last of the three `addresses`.
    pub(crate) fn restart_third(
        program: &Path,
        arguments: &[&str],
        dir: &Path,
        addresses: &[String],
    ) -> Result<Server, Failure> {
        let mut server = Server::spawn(
            Command::new(program).args(arguments).arg("--listen").args(addresses.last()),
            "3",
            dir,
        )?;
        writeln!(server.input, "{}", addresses.join(" "))?;
        Ok(server)
    }

    fn spawn(command: &mut Command, id: &str, dir: &Path) -> Result<Server, Failure> {
        command.args(["--id", id, "--dir"]).arg(dir.join(id));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).ok_or("no pipes")?;
        let peer_address = String::new();
        let client_address = String::new();
        let mut server =
            Server { child, input, output: BufReader::new(output), peer_address, client_address };
        server.peer_address = server.read_line()?;
        server.client_address = server.read_line()?;
        Ok(server)
    }

    pub(crate) fn client_address(&self) -> &str {
        &self.client_address
    }

    /// Sends a line, and returns the line that answers it.
    pub(crate) fn ask(&mut self, question: &str) -> Result<String, Failure> {
        writeln!(self.input, "{question}")?;
        self.read_line()
    }

    fn read_line(&mut self) -> Result<String, Failure> {
        let mut line = String::new();
        match self.output.read_line(&mut line)? {
            0 => Err("a server has exited".into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }

    pub(crate) fn usage(&self) -> Option<Usage> {
        let process = Path::new("/proc").join(self.child.id().to_string());
        // User and system time, in units of 10 ms. They include threads that have exited.
        let stat = std::fs::read_to_string(process.join("stat")).ok()?;
        let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
        let cpu = Duration::from_millis(10 * times.filter_map(|time| time.parse::<u64>().ok()).sum::<u64>());
        let threads = std::fs::read_dir(process.join("task")).ok()?.flatten();
        let statuses: String =
            threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok()).collect();
        let counts = statuses.lines().filter_map(|line| line.split_once("ctxt_switches:"));
        let context_switches = counts.filter_map(|(_, count)| count.trim().parse::<u64>().ok()).sum();
        Some(Usage { cpu, context_switches })
    }

    pub(crate) fn usage_since(&self, earlier: Option<Usage>) -> Option<Usage> {
        self.usage().zip(earlier).map(|(now, earlier)| Usage {
            cpu: now.cpu.saturating_sub(earlier.cpu),
            context_switches: now.context_switches.saturating_sub(earlier.context_switches),
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // An error means that the server has already exited.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

pub(crate) fn peer_addresses(servers: &[Server]) -> Vec<String> {
    servers.iter().map(|server| server.peer_address.clone()).collect()
}

/// In a server: announces its addresses, and returns the addresses of all three for peers.
pub(crate) fn exchange_addresses(for_peers: &str, for_clients: &str) -> Result<Vec<String>, Failure> {
    println!("{for_peers}\n{for_clients}");
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(line.split_whitespace().map(str::to_owned).collect())
}

/// In a server: answers each line of the input, and exits the process at its end.
pub(crate) fn answer_questions(answer: impl Fn() -> String + Send + 'static) {
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).for_each(|_| println!("{}", answer()));
        std::process::exit(0);
    });
}

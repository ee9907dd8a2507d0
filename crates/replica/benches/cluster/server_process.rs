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
    client_address: String,
}

/// What a process has used so far.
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
        let (mut servers, mut addresses) = (Vec::new(), Vec::new());
        for id in ["1", "2", "3"] {
            let mut command = Command::new(program);
            command.args(arguments).args(["--id", id, "--dir"]).arg(dir.join(id));
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let (input, output) = child.stdin.take().zip(child.stdout.take()).ok_or("no pipes")?;
            let mut server =
                Server { child, input, output: BufReader::new(output), client_address: String::new() };
            addresses.push(server.read_line()?);
            server.client_address = server.read_line()?;
            servers.push(server);
        }
        for server in &mut servers {
            writeln!(server.input, "{}", addresses.join(" "))?;
        }
        Ok(servers)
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

//! Starts servers as child processes, and talks to them in lines on their standard streams.
//!
//! A server prints its address for peers and its address for clients, and reads the three addresses
//! for peers. It exits when its input ends.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use crate::Failure;

pub(crate) struct Server {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    peer_address: String,
    client_address: String,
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

    pub(crate) fn process_id(&self) -> u32 {
        self.child.id()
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

//! Runs the commands of a setup ceremony in a user's image, for the container that leads the ceremony.

use std::{
    io::{self, Write as _},
    os::unix::net::UnixStream,
    path::Path,
    process::Stdio,
    thread,
};

use netsplit_container::{command_line::CommandLine, spawn::not_started};
use netsplit_interposer::frame;
use netsplit_shim_protocol::{
    setup::{MAX_BYTES, Request},
    sockets,
};

/// Serves one connection, and returns when it closes, even if a command is still running.
pub fn serve(socket: &Path) -> io::Result<()> {
    serve_connection(&sockets::listen(socket)?.accept()?.0)
}

fn serve_connection(stream: &UnixStream) -> io::Result<()> {
    loop {
        let request: Request = match frame::read(stream, MAX_BYTES) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            request => request?,
        };
        let mut replies = stream.try_clone()?;
        thread::Builder::new().spawn(move || {
            let why = run(&request).err().unwrap_or_default();
            if let Err(error) = replies.write_all((why.replace('\n', " ") + "\n").as_bytes()) {
                eprintln!("netsplit: cannot report the end of a command: {error}");
            }
        })?;
    }
}

fn run(Request { folder, words, environment }: &Request) -> Result<(), String> {
    let mut command =
        CommandLine::in_folder(words, environment, folder).build().map_err(|error| error.message)?;
    let status =
        command.stdin(Stdio::null()).status().map_err(|error| not_started(&words[0], &error).message)?;
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(format!("exit code {code}")),
        None => Err(status.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use netsplit_shim_protocol::setup::request;

    use super::*;

    #[test]
    fn each_command_gets_a_reply_and_one_that_hangs_does_not_keep_the_server() {
        let folder = tempfile::tempdir().unwrap();
        let (client, server) = UnixStream::pair().unwrap();
        let server = thread::spawn(move || serve_connection(&server));
        let send = |program: &str, script: &str| {
            let words = [program, "-c", script].map(str::to_owned);
            (&client).write_all(&request(folder.path(), &words, &[("CODE".into(), "7".into())])).unwrap();
        };
        let mut replies = BufReader::new(&client).lines().map(Result::unwrap);
        send("sh", "test . -ef $HOME");
        assert_eq!(replies.next().unwrap(), "");
        send("sh", "exit $CODE");
        assert_eq!(replies.next().unwrap(), "exit code 7");
        send("no-such-program", "");
        assert!(replies.next().unwrap().starts_with("cannot start `no-such-program`"));
        send("sh", "exec >&- 2>&-; while test -d $HOME; do sleep 0.1; done");
        client.shutdown(std::net::Shutdown::Write).unwrap();
        server.join().unwrap().unwrap();
    }
}

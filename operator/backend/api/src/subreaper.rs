//! The client of a [subreaper](netsplit_shim_protocol::script), which is the parent of a user's script.

use std::{io, time::Duration};

use netsplit_interposer::frame;
use netsplit_shim_protocol::script::{Event, MAX_EVENT_BYTES};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
    time::{sleep, timeout},
};

use crate::{BackendError, ScriptExit, ScriptSink};

/// The time that a subreaper has to start its script.
pub const START_LIMIT: Duration = Duration::from_secs(30);
/// The time that a subreaper has to kill all processes, and that their last output has to arrive.
pub const END_LIMIT: Duration = Duration::from_secs(5);

/// Works like [`run_until`], and kills the script when it has run for `within`.
pub async fn run(
    subreaper: UnixStream,
    script: &[u8],
    within: Duration,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let expired = async {
        sleep(within).await;
        Ok(())
    };
    run_until(subreaper, script, expired, sink).await
}

/// Runs an [encoded](crate::Script::encode) script. `expired` is first polled when the script has started. The
/// script is killed when that future completes, or when this one is dropped.
pub async fn run_until(
    subreaper: UnixStream,
    script: &[u8],
    expired: impl Future<Output = Result<(), BackendError>>,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let mut client = Client { subreaper, received: Vec::new(), sink };
    let started = timeout(START_LIMIT, client.start(script)).await;
    started
        .map_err(|_| BackendError::Failed(format!("the script did not start within {START_LIMIT:?}")))??;
    sink.started();
    let exit = tokio::select! {
        event = client.next() => match event {
            Ok(Some(Event::Exited(code))) => Ok(ScriptExit::Code(code)),
            other => Err(failure(other)),
        },
        expired = expired => expired.map(|()| ScriptExit::Late),
    };
    let finished = timeout(END_LIMIT, client.finish()).await;
    let exit = exit?;
    match finished {
        Ok(Ok(true)) => Ok(exit),
        Ok(Err(error)) => Err(failure(Err(error))),
        Ok(Ok(false)) | Err(_) => {
            Err(BackendError::Failed("a process of the script could not be killed".to_owned()))
        }
    }
}

fn failure(event: io::Result<Option<Event>>) -> BackendError {
    BackendError::Failed(match event {
        Ok(Some(Event::NotRun(why))) => why,
        Ok(Some(_)) => "the script's parent process sent an unexpected message".to_owned(),
        Ok(None) => "the script's parent process was killed".to_owned(),
        Err(error) => format!("the connection to the script's parent process failed: {error}"),
    })
}

struct Client<'a> {
    subreaper: UnixStream,
    /// The bytes that have not been decoded yet.
    received: Vec<u8>,
    sink: &'a dyn ScriptSink,
}

impl Client<'_> {
    async fn start(&mut self, script: &[u8]) -> Result<(), BackendError> {
        let sent = self.subreaper.write_all(script).await;
        // A shim that refuses the script does not read it, but says why.
        match self.next().await {
            Ok(Some(Event::Started)) if sent.is_ok() => Ok(()),
            other => Err(failure(other)),
        }
    }

    /// Has the script killed, and returns whether all its processes are gone.
    async fn finish(&mut self) -> io::Result<bool> {
        self.subreaper.shutdown().await?;
        while let Some(event) = self.next().await? {
            if event == Event::Finished {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Passes output to the sink, and returns the next other event. It can be cancelled without losing any.
    async fn next(&mut self) -> io::Result<Option<Event>> {
        loop {
            match frame::take(&mut self.received, MAX_EVENT_BYTES)? {
                Some(Event::Output(bytes)) => self.sink.wrote(&bytes),
                Some(event) => return Ok(Some(event)),
                None => {
                    if self.subreaper.read_buf(&mut self.received).await? == 0 {
                        return Ok(None);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScriptTail;

    #[tokio::test]
    async fn a_script_has_a_result_only_if_its_subreaper_has_finished() {
        let output = Event::Output(vec![b'x'; ScriptTail::MAX_BYTES + 5]);
        let events = [Event::Started, Event::Exited(0), output, Event::Finished];
        for count in 0..=events.len() {
            let (ours, mut theirs) = UnixStream::pair().unwrap();
            let bytes: Vec<u8> = events[..count].iter().flat_map(frame::encode).collect();
            theirs.write_all(&bytes).await.unwrap();
            theirs.shutdown().await.unwrap();
            let tail = ScriptTail::default();
            let exit = run(ours, b"script", START_LIMIT, &tail).await;
            assert_eq!(exit.ok(), (count == events.len()).then_some(ScriptExit::Code(0)));
            assert_eq!(tail.last(usize::MAX).0, if count > 2 { 5 } else { 0 });
        }
    }
}

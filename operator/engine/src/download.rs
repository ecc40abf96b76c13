//! Runs the download that an experiment expects.

use netsplit_plan::experiment::Downloaded;
use netsplit_spec::{ValidExpectation, ValidExperiment};
use tokio::sync::watch;

use crate::Session;

/// A download in progress. Dropping this cancels the download and removes its file.
pub(crate) struct ActiveDownload(watch::Receiver<Option<Downloaded>>);

impl ActiveDownload {
    pub fn start(session: &Session, valid: &ValidExperiment) -> Self {
        let (sender, receiver) = watch::channel(None);
        let wanted = valid
            .expect
            .iter()
            .find_map(|one| if let ValidExpectation::Download(wanted) = one { Some(*wanted) } else { None });
        if let Some((wanted, sharing)) = wanted.zip(session.extras.sharing.clone()) {
            tokio::spawn(async move {
                let overdue = |overdue| drop(sender.send_replace(Some(overdue)));
                let ended = sharing.download(wanted, &overdue, Box::pin(sender.closed())).await;
                sender.send_replace(ended);
            });
        }
        Self(receiver)
    }

    pub fn news(&self) -> Option<Downloaded> {
        self.0.borrow().clone()
    }
}

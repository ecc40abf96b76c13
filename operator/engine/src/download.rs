//! Runs the download that an experiment expects.

use netsplit_plan::experiment::Downloaded;
use netsplit_spec::{ValidExpectation, ValidExperiment};
use tokio::sync::watch;

use crate::Session;

/// A download in progress. Dropping this cancels the download and removes its file.
pub(crate) struct Trial(watch::Receiver<Option<Downloaded>>);

impl Trial {
    pub fn start(session: &Session, valid: &ValidExperiment) -> Self {
        let (tell, told) = watch::channel(None);
        let wanted = valid
            .expect
            .iter()
            .find_map(|one| if let ValidExpectation::Download(wanted) = one { Some(*wanted) } else { None });
        if let Some((wanted, sharing)) = wanted.zip(session.extras.sharing.clone()) {
            tokio::spawn(async move {
                let overdue = |overdue| drop(tell.send_replace(Some(overdue)));
                let ended = sharing.download(wanted, &overdue, Box::pin(tell.closed())).await;
                tell.send_replace(ended);
            });
        }
        Self(told)
    }

    pub fn news(&self) -> Option<Downloaded> {
        self.0.borrow().clone()
    }
}

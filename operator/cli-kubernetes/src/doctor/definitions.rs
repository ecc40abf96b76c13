//! Reports whether the cluster's custom resource definitions have every field that this program knows.

use kube::Client;
use netsplit_cli_base::targets::{Check, CheckStatus};
use netsplit_controller::definitions::{self, Definitions, UPDATE_COMMAND};

use super::check;

const NAME: &str = "definitions";

pub async fn examine(client: &Client) -> Check {
    match definitions::examine(client).await {
        Definitions::Complete => check(
            NAME,
            CheckStatus::Ok,
            "they have every field that this netsplit knows".to_owned(),
            String::new(),
        ),
        Definitions::Missing(fields) => {
            let detail = format!("they are missing {fields}, which the cluster would drop");
            check(NAME, CheckStatus::Fail, detail, UPDATE_COMMAND.to_owned())
        }
        Definitions::Unknown(why) => {
            let detail = format!("their fields cannot be checked: {why}");
            check(NAME, CheckStatus::Warn, detail, "try again in a few seconds".to_owned())
        }
    }
}

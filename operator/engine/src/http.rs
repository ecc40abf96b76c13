//! One HTTP request over a connection that a backend or an API server has made.

use anyhow::{Context as _, Result, anyhow, ensure};
use http::{Request, header::HOST};
use http_body_util::{BodyExt as _, Limited};
use hyper_util::rt::TokioIo;
use netsplit_chain_api::Io;

const MAX_BODY: usize = 16 << 20;

/// Sends a GET request, and returns the body of a successful response. The caller is responsible for a
/// timeout.
pub async fn get(stream: impl Io + 'static, path: &str) -> Result<String> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get(path).header(HOST, "localhost").body(String::new())?;
    let exchange = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_BODY).collect().await.map_err(|error| anyhow!(error))?;
        let text = String::from_utf8(body.to_bytes().into()).context("the answer is not text")?;
        ensure!(head.status.is_success(), "{} ({})", text.trim(), head.status);
        Ok(text)
    };
    // The connection closes when the sender is dropped, and its errors surface in `exchange`.
    let (text, _) = tokio::join!(exchange, connection);
    text
}

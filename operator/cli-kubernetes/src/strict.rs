//! Makes the API server refuse a write with a field that it does not know. By default it would drop the field,
//! and a weaker experiment than the file's could pass.

use http::{Method, Request};
use kube::{Client, Config, client::ClientBuilder, core::Status};
use tower::util::MapRequestLayer;

/// Creates a client whose every write is validated strictly. kube has that option only for patches.
pub fn client(config: Config) -> kube::Result<Client> {
    Ok(ClientBuilder::try_from(config)?.with_layer(&MapRequestLayer::new(with_validation)).build())
}

fn with_validation<B>(mut request: Request<B>) -> Request<B> {
    if [Method::POST, Method::PUT, Method::PATCH].contains(request.method()) {
        let separator = if request.uri().query().is_some() { '&' } else { '?' };
        let uri = format!("{}{separator}fieldValidation=Strict", request.uri());
        *request.uri_mut() = uri.parse().expect("a URI stays valid with a further parameter");
    }
    request
}

/// Returns whether the API server has refused a write for that reason. It has no code of its own.
pub fn is_refusal(status: &Status) -> bool {
    status.message.contains("strict decoding error")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_write_is_strict() {
        for (method, uri, expected) in [
            (Method::POST, "/a", "/a?fieldValidation=Strict"),
            (Method::PUT, "/a/b?", "/a/b?&fieldValidation=Strict"),
            (Method::PATCH, "/a/b?force=true", "/a/b?force=true&fieldValidation=Strict"),
            (Method::GET, "/a?watch=true", "/a?watch=true"),
        ] {
            let request = Request::builder().method(method).uri(uri).body(()).unwrap();
            assert_eq!(with_validation(request).uri(), expected);
        }
    }
}

//! Authenticates agents by finding the pod to which a token belongs.

use async_trait::async_trait;
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, TokenReviewStatus};
use kube::{Api, Client, api::PostParams};

use crate::config::TOKEN_AUDIENCE;

/// A pod that the API server has authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodIdentity {
    pub namespace: String,
    pub pod: String,
    /// The UID, which distinguishes the pod from others with the same name.
    pub uid: String,
}

#[derive(Debug, thiserror::Error)]
pub enum ReviewError {
    /// The token is invalid; another one may be valid.
    #[error("the token is refused: {0}")]
    Refused(String),
    /// The API server could not be queried.
    #[error("the token could not be reviewed: {0}")]
    Unavailable(String),
}

/// Finds the pod of a token.
#[async_trait]
pub trait TokenReviewer: Send + Sync + std::fmt::Debug {
    async fn review(&self, token: &str) -> Result<PodIdentity, ReviewError>;
}

/// Reviews tokens at the API server.
#[derive(Clone)]
pub struct ApiReviewer(Client);

impl std::fmt::Debug for ApiReviewer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ApiReviewer")
    }
}

impl ApiReviewer {
    /// Creates a reviewer. The client needs permission to create TokenReviews.
    pub fn new(client: Client) -> Self {
        Self(client)
    }
}

#[async_trait]
impl TokenReviewer for ApiReviewer {
    async fn review(&self, token: &str) -> Result<PodIdentity, ReviewError> {
        let review = TokenReview {
            spec: TokenReviewSpec {
                token: token.to_owned(),
                audiences: Some(vec![TOKEN_AUDIENCE.to_owned()]),
            },
            ..TokenReview::default()
        };
        let answer = Api::all(self.0.clone())
            .create(&PostParams::default(), &review)
            .await
            .map_err(|error| ReviewError::Unavailable(error.to_string()))?;
        identity(&answer.status.unwrap_or_default())
    }
}

/// Accepts a token if it is valid, has our audience, and is bound to a pod.
fn identity(status: &TokenReviewStatus) -> Result<PodIdentity, ReviewError> {
    let refused = |why: &str| ReviewError::Refused(why.to_owned());
    if status.authenticated != Some(true) {
        return Err(refused(status.error.as_deref().unwrap_or("it is not valid")));
    }
    // A server that does not support audiences returns none.
    if !status.audiences.iter().flatten().any(|audience| audience == TOKEN_AUDIENCE) {
        return Err(refused("it has another audience"));
    }
    let user = status.user.as_ref().ok_or_else(|| refused("it has no user"))?;
    let extra = |key: &str| {
        let values = user.extra.as_ref()?.get(&format!("authentication.kubernetes.io/{key}"))?;
        values.first().filter(|_| values.len() == 1).cloned()
    };
    let namespace = user
        .username
        .as_deref()
        .and_then(|name| name.strip_prefix("system:serviceaccount:"))
        .and_then(|name| name.split_once(':'))
        .map(|(namespace, _)| namespace.to_owned())
        .ok_or_else(|| refused("it is not a service account's"))?;
    match (extra("pod-name"), extra("pod-uid")) {
        (Some(pod), Some(uid)) => Ok(PodIdentity { namespace, pod, uid }),
        _ => Err(refused("it is not bound to a pod")),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::authentication::v1::UserInfo;

    use super::*;

    fn good() -> TokenReviewStatus {
        let extra = [("pod-name", "t-full-0"), ("pod-uid", "u1")]
            .map(|(key, value)| (format!("authentication.kubernetes.io/{key}"), vec![value.to_owned()]));
        TokenReviewStatus {
            authenticated: Some(true),
            audiences: Some(vec![TOKEN_AUDIENCE.to_owned()]),
            user: Some(UserInfo {
                username: Some("system:serviceaccount:lab:default".to_owned()),
                extra: Some(extra.into()),
                ..UserInfo::default()
            }),
            error: None,
        }
    }

    #[test]
    fn a_good_token_names_its_pod() {
        let pod = PodIdentity { namespace: "lab".into(), pod: "t-full-0".into(), uid: "u1".into() };
        assert_eq!(identity(&good()).unwrap(), pod);
    }

    #[test]
    fn every_other_token_is_refused() {
        let user = |change: fn(&mut UserInfo)| {
            let mut status = good();
            change(status.user.as_mut().unwrap());
            status
        };
        let cases = [
            TokenReviewStatus { authenticated: Some(false), ..good() },
            TokenReviewStatus { authenticated: None, ..good() },
            TokenReviewStatus { audiences: None, ..good() },
            TokenReviewStatus { audiences: Some(vec!["https://kubernetes.default.svc".into()]), ..good() },
            TokenReviewStatus { user: None, ..good() },
            user(|user| user.extra = None),
            user(|user| user.username = Some("admin".into())),
            user(|user| {
                user.extra.as_mut().unwrap().remove("authentication.kubernetes.io/pod-uid").unwrap();
            }),
        ];
        for case in cases {
            assert!(matches!(identity(&case), Err(ReviewError::Refused(_))), "{case:?}");
        }
    }
}

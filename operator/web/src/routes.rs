//! The HTTP routes. An error response consists of a status code and one sentence.

use std::{convert::Infallible, sync::Arc};

use axum::{
    Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse as _, Response, Sse, sse::Event},
    routing::{get, post},
    serve::ListenerExt as _,
};
use netsplit_chain_api::NotShown;
use netsplit_live_view::Monitor;
use serde::Serialize;
use tokio::{net::TcpListener, sync::Semaphore};

use crate::{
    action::{Click, Recipe},
    guard::{Token, loopback_only},
    host::{Host, TestnetId},
    stream::Updates,
};

const SCRIPT: &str = "text/javascript; charset=utf-8";
const FILES: [(&str, &str, &str); 11] = [
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/icon.svg", "image/svg+xml", include_str!("../page/icon.svg")),
    ("/style.css", "text/css; charset=utf-8", include_str!("../page/style.css")),
    ("/main.js", SCRIPT, include_str!("../page/main.js")),
    ("/actions.js", SCRIPT, include_str!("../page/actions.js")),
    ("/dom.js", SCRIPT, include_str!("../page/dom.js")),
    ("/explorer.js", SCRIPT, include_str!("../page/explorer.js")),
    ("/graph.js", SCRIPT, include_str!("../page/graph.js")),
    ("/layout.js", SCRIPT, include_str!("../page/layout.js")),
    ("/links.js", SCRIPT, include_str!("../page/links.js")),
    ("/panels.js", SCRIPT, include_str!("../page/panels.js")),
];

/// The maximum number of pages that can be open at a time. Each costs two snapshots per second.
const MAX_VIEWERS: usize = 32;

type Refusal = (StatusCode, String);

struct Site {
    host: Arc<dyn Host>,
    token: Token,
    viewers: Arc<Semaphore>,
}

/// Returns the routes of the page and its API. Serve them only on a loopback address.
pub fn router(host: Arc<dyn Host>, token: Token) -> Router {
    let mut routes = Router::new()
        .route("/api/testnets", get(list))
        .route("/api/testnets/{id}", get(snapshot))
        .route("/api/testnets/{id}/stream", get(stream))
        .route("/api/testnets/{id}/chain/{key}", get(explore))
        .route("/api/testnets/{id}/actions", post(act));
    for (path, kind, text) in FILES {
        routes = routes.route(path, get(([(CONTENT_TYPE, kind)], text)));
    }
    let viewers = Arc::new(Semaphore::new(MAX_VIEWERS));
    loopback_only(routes.with_state(Arc::new(Site { host, token, viewers })))
}

/// Serves until the task is aborted.
pub async fn serve(listener: TcpListener, routes: Router) {
    // Disable Nagle's algorithm, so that the message about a block does not wait for the previous message to
    // be acknowledged.
    let listener = listener.tap_io(|stream| {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "cannot turn off the delay of small writes");
        }
    });
    if let Err(error) = axum::serve(listener, routes).await {
        tracing::error!(%error, "the server of the live page broke");
    }
}

impl Site {
    fn testnets(&self) -> Result<Vec<(TestnetId, Arc<Monitor>)>, Refusal> {
        self.host.testnets().map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}")))
    }

    fn find(&self, id: &str) -> Result<(TestnetId, Arc<Monitor>), Refusal> {
        let found = self.testnets()?.into_iter().find(|(known, _)| known.to_string() == id);
        found.ok_or_else(|| (StatusCode::NOT_FOUND, format!("no testnet `{id}` runs here")))
    }
}

async fn list(State(site): State<Arc<Site>>) -> Result<Response, Refusal> {
    let mut ids: Vec<String> = site.testnets()?.iter().map(|(id, _)| id.to_string()).collect();
    ids.sort();
    json(&ids)
}

async fn snapshot(State(site): State<Arc<Site>>, Path(id): Path<String>) -> Result<Response, Refusal> {
    json(&site.find(&id)?.1.snapshot().await)
}

async fn explore(
    State(site): State<Arc<Site>>,
    Path((id, key)): Path<(String, String)>,
) -> Result<Response, Refusal> {
    let session = Arc::clone(&site.find(&id)?.1.session);
    let Some(explorer) = &session.extras.explorer else {
        return Err((StatusCode::NOT_FOUND, "only the built-in chain can be explored".to_owned()));
    };
    let serving = session
        .views()
        .into_iter()
        .zip(&session.plan.nodes)
        .filter(|(view, node)| view.following && node.serves_honestly());
    let best = serving.max_by_key(|(view, _)| view.final_height).map(|(view, _)| view.name);
    match explorer.find(best.as_deref(), &key).await {
        Ok(found) => Ok(([(CONTENT_TYPE, "application/json")], found).into_response()),
        Err(NotShown::NotFound(why)) => Err((StatusCode::NOT_FOUND, why)),
        Err(NotShown::Failed(why)) => Err((StatusCode::BAD_GATEWAY, why)),
    }
}

async fn stream(State(site): State<Arc<Site>>, Path(id): Path<String>) -> Result<Response, Refusal> {
    let updates = Updates::new(&site.find(&id)?.1);
    let too_many =
        |_| (StatusCode::TOO_MANY_REQUESTS, format!("{MAX_VIEWERS} pages are open already: close one"));
    let permit = Arc::clone(&site.viewers).try_acquire_owned().map_err(too_many)?;
    let events =
        futures::stream::unfold((site, id, updates, permit), |(site, id, mut updates, permit)| async {
            // End the stream when the testnet is gone or has been replaced.
            let (_, monitor) = site.find(&id).ok().filter(|(_, monitor)| updates.continue_with(monitor))?;
            let event = Event::default().data(updates.next(&monitor).await);
            Some((Ok::<_, Infallible>(event), (site, id, updates, permit)))
        });
    Ok(Sse::new(events).into_response())
}

async fn act(
    State(site): State<Arc<Site>>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: String,
) -> Result<Response, Refusal> {
    if !site.token.is_in(&headers) {
        let why = "a change needs the current token: open the address that `netsplit page` prints";
        return Err((StatusCode::UNAUTHORIZED, why.to_owned()));
    }
    let (id, monitor) = site.find(&id)?;
    let click = serde_json::from_str::<Click>(&body).map_err(|error| error.to_string());
    let action = click.and_then(|click| click.action(&monitor.session.spec));
    let action = action.map_err(|why| (StatusCode::BAD_REQUEST, why))?;
    let recipe = Recipe::of(&id, &action);
    // Act in a separate task, so that closing the page does not leave a fault half applied.
    match tokio::spawn(async move { site.host.act(&id, action).await }).await.map_err(internal)? {
        Ok(()) => json(&recipe),
        Err(error) => Err((StatusCode::CONFLICT, format!("{error:#}"))),
    }
}

fn json(value: &impl Serialize) -> Result<Response, Refusal> {
    Ok(([(CONTENT_TYPE, "application/json")], serde_json::to_string(value).map_err(internal)?)
        .into_response())
}

fn internal(error: impl std::error::Error) -> Refusal {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

#[cfg(test)]
mod tests {
    use axum::{body::Body, http::Request};
    use tower::ServiceExt as _;

    use super::*;
    use crate::Action;

    struct Empty;

    #[async_trait::async_trait]
    impl Host for Empty {
        fn testnets(&self) -> anyhow::Result<Vec<(TestnetId, Arc<Monitor>)>> {
            Ok(Vec::new())
        }

        async fn act(&self, _: &TestnetId, _: Action) -> anyhow::Result<()> {
            unreachable!("it has no testnet")
        }
    }

    async fn status(method: &str, path: &str, headers: &[(&str, &str)]) -> u16 {
        let request = Request::builder().method(method).uri(path);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let routes = router(Arc::new(Empty), Token::read("secret").unwrap());
        routes.oneshot(request.body(Body::empty()).unwrap()).await.unwrap().status().as_u16()
    }

    #[tokio::test]
    async fn only_loopback_and_its_own_origin_may_read() {
        for (host, origin, expected) in [
            ("127.0.0.1:20001", "http://127.0.0.1:20001", 200),
            ("localhost:9", "http://localhost:9", 200),
            ("[::1]:9", "http://[::1]:9", 200),
            ("localhost:9", "http://localhost:10", 403),
            ("localhost:9", "null", 403),
            ("localhost.example:9", "http://localhost.example:9", 403),
            ("127.0.0.1.example", "http://127.0.0.1.example", 403),
        ] {
            for path in ["/", "/api/testnets"] {
                let headers = [("host", host), ("origin", origin)];
                assert_eq!(status("GET", path, &headers).await, expected, "{headers:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_change_needs_the_whole_token_in_its_header() {
        for (header, expected) in [
            (("cookie", "token=secret"), 401),
            (("authorization", "Bearer "), 401),
            (("authorization", "Bearer secrets"), 401),
            (("authorization", "Bearer secret"), 404),
        ] {
            let headers = [("host", "localhost"), header];
            assert_eq!(status("POST", "/api/testnets/x/actions", &headers).await, expected, "{header:?}");
        }
    }
}

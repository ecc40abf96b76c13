//! The live page of testnets, and the HTTP API behind it. The supervisor and the operator each serve it on
//! loopback, as its [`Host`].
//!
//! | route | what |
//! |---|---|
//! | `GET /` | the page: the files of `page/`, compiled in |
//! | `GET /api/testnets` | the ids of the testnets |
//! | `GET /api/testnets/ID` | a snapshot |
//! | `GET /api/testnets/ID/stream` | server-sent events: a snapshot, then its parts as they change |
//! | `GET /api/testnets/ID/chain/KEY` | what `netsplit wallet show KEY --json` prints |
//! | `POST /api/testnets/ID/actions` | a fault, a restart or a heal; needs the token |
//!
//! The code that draws the page is in `operator/web/page`, and its data is defined in
//! `operator/live-view/src/snapshot.rs`.

mod action;
mod guard;
mod host;
mod routes;
mod stream;

pub use self::{
    guard::{Token, loopback_only},
    host::{Action, Host, TestnetId},
    routes::{router, serve},
};

//! Tests that a node refuses hostile requests with the correct status code, and keeps running.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::support::{Network, TIMEOUT, key};
use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use netsplit_core::{Signature, SignedTransaction};
use netsplit_proto::node as wire;
use netsplit_proto::node::RefusalCode as Refusal;
use netsplit_proto::node::submit_result::Outcome;
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::codegen::Service;
use tonic::transport::Channel;

async fn single() -> Network {
    let mut network = Network::new(2, 0, 4, 50);
    network.start_all();
    network.all_reach(1).await;
    network
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_requests_get_their_codes() {
    let network = single().await;
    let mut client = network.nodes[0].client().await;
    let code = |result: Result<(), tonic::Status>| result.expect_err("a refusal").code();

    let block = client.get_block(wire::GetBlockRequest { height: u64::MAX }).await.map(|_| ());
    assert_eq!(code(block), Code::NotFound);
    let block = client.get_block(wire::GetBlockRequest { height: 0 }).await.map(|_| ());
    assert_eq!(code(block), Code::InvalidArgument);
    for id in [vec![], vec![1; 31], vec![1; 1000]] {
        let found = client.get_transaction(wire::GetTransactionRequest { id: id.into() }).await.map(|_| ());
        assert_eq!(code(found), Code::InvalidArgument);
    }
    for address in ["", "ns1", "nonsense", &"ns1".repeat(10_000)] {
        let account =
            client.get_account(wire::GetAccountRequest { address: address.into() }).await.map(|_| ());
        assert_eq!(code(account), Code::InvalidArgument);
    }
    let too_many = wire::SubmitTransactionsRequest { transactions: vec![Bytes::new(); 1001] };
    assert_eq!(code(client.submit_transactions(too_many).await.map(|_| ())), Code::InvalidArgument);
    let too_large = wire::SubmitTransactionsRequest { transactions: vec![Bytes::from(vec![0; 5 << 20])] };
    assert_eq!(code(client.submit_transactions(too_large).await.map(|_| ())), Code::OutOfRange);
    // A stream that starts far above the head waits, and the client can cancel it.
    let far = wire::StreamBlocksRequest { from_height: u64::MAX, include_transactions: true };
    let mut blocks = client.stream_blocks(far).await.unwrap().into_inner();
    assert!(tokio::time::timeout(Duration::from_millis(300), blocks.message()).await.is_err());
    drop(blocks);
    network.nodes[0].reach(network.nodes[0].status().await.final_height + 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_transactions_are_refused_one_by_one_with_a_sentence() {
    let network = single().await;
    let node = &network.nodes[0];
    let to = key("receiver", 1).public();
    let good = network.transfer(0, &to, 0, 1);
    let mut forged = network.transfer(1, &to, 0, 1);
    forged.signature = Signature::from_bytes([7; 64]);
    let mut other_chain = Network::new(2, 0, 4, 99).transfer(2, &to, 0, 1);
    other_chain.signature = Signature::from_bytes([0; 64]);
    let poor = network.transfer(9, &to, 0, 1);
    let ahead = network.transfer(3, &to, 1_000_000, 1);
    let mut stranger = good.clone();
    stranger =
        SignedTransaction::new(Bytes::from_static(b"no body at all"), stranger.signer(), stranger.signature);
    let all = [good.clone(), forged, other_chain, poor, ahead, stranger, good];
    let outcomes = node.submit(&all).await;
    let codes: Vec<Option<Refusal>> = outcomes
        .iter()
        .map(|outcome| match outcome {
            Outcome::Accepted(_) => None,
            Outcome::Refused(refused) => {
                assert!(refused.message.contains(' '), "{refused:?}");
                Some(refused.code())
            }
        })
        .collect();
    assert_eq!(codes[0], None, "{outcomes:?}");
    assert_eq!(codes[1], Some(Refusal::BadSignature));
    assert_eq!(codes[2], Some(Refusal::WrongChain));
    assert_eq!(codes[3], Some(Refusal::InsufficientFunds));
    assert_eq!(codes[4], Some(Refusal::FutureNonce));
    assert_eq!(codes[5], Some(Refusal::Malformed));
    assert_eq!(codes[6], Some(Refusal::Duplicate));

    let garbage = wire::SubmitTransactionsRequest {
        transactions: vec![Bytes::new(), Bytes::from(vec![0xff; 200]), Bytes::from(vec![0; 200_000])],
    };
    let response = node.client().await.submit_transactions(garbage).await.unwrap().into_inner();
    for result in response.results {
        match result.outcome {
            Some(Outcome::Refused(refused)) => assert_eq!(refused.code(), Refusal::Malformed),
            other => panic!("{other:?}"),
        }
    }
    // Submit the same transaction again once it is final.
    let height = node.status().await.final_height;
    node.reach(height + 2).await;
    let stale = node.submit(&[network.transfer(0, &to, 0, 1)]).await;
    assert!(
        matches!(&stale[0], Outcome::Refused(refused) if refused.code() == Refusal::StaleNonce),
        "{stale:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sender_cannot_fill_more_than_its_share_of_the_pool() {
    let network = single().await;
    let node = &network.nodes[0];
    let to = key("receiver", 1).public();
    // Nonce 0 is missing, so none of these transactions can be included in a block.
    let mut refused = 0;
    for start in (1..10_500).step_by(500) {
        let batch: Vec<SignedTransaction> =
            (start..start + 500).map(|nonce| network.transfer(0, &to, nonce, 1)).collect();
        refused +=
            node.submit(&batch).await.iter().filter(|outcome| matches!(outcome, Outcome::Refused(_))).count();
    }
    assert!(refused > 0, "everything was taken");
    let other = node.submit(&[network.transfer(1, &to, 0, 1)]).await;
    assert!(matches!(other[0], Outcome::Accepted(_)), "{other:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_and_silence_on_every_port_leave_the_node_running() {
    let network = single().await;
    let node = &network.nodes[0];
    let mut silent = Vec::new();
    for address in [node.api_address(), node.http_address(), format!("{}:26600", node.ip)] {
        for garbage in [
            &b"GET / HTTP/9.9\r\n\r\n"[..],
            &[0; 10_000],
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff",
        ] {
            let mut stream = TcpStream::connect(&address).await.unwrap();
            // The node may have closed it already.
            stream.write_all(garbage).await.ok();
        }
        for _ in 0..50 {
            silent.push(TcpStream::connect(&address).await.unwrap());
        }
    }
    let height = node.status().await.final_height;
    node.reach(height + 5).await;
    let answer = node.get("/metrics").await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("netsplit_chain_height"), "{answer:.300}");
    drop(silent);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_greeting_holds_a_connection_for_seconds_only() {
    let network = single().await;
    let node = &network.nodes[0];
    let mut places = Vec::new();
    // Open more connections than the node accepts.
    for _ in 0..100 {
        let mut place = TcpStream::connect(node.api_address()).await.unwrap();
        place.write_all(b"PRI * HTTP/2.0").await.unwrap();
        places.push(place);
    }
    let status = tokio::time::timeout(TIMEOUT, node.status()).await.expect("no other client gets in");
    assert!(status.final_height > 0);
    drop(places);
}

/// The number of connections that the tests keep busy. The node accepts a few more, which remain for honest
/// users.
const CLIENTS: usize = 56;
/// The number of calls that each of these connections has open at a time.
const CALLS: usize = 64;

/// Makes a gRPC call with `body` as its raw request body.
async fn call(mut channel: Channel, method: &str, body: Body) -> Result<Answer, tonic::transport::Error> {
    let request = http::Request::post(format!("/netsplit.node.v1.Node/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(tonic::body::Body::new(body))
        .expect("a request");
    std::future::poll_fn(|context| channel.poll_ready(context)).await?;
    channel.call(request).await
}

type Answer = http::Response<tonic::body::Body>;

/// Returns the next response to one of `calls`. No call may be refused, even though all of them are opened
/// before the client knows the limit.
async fn next_answer(calls: &mut JoinSet<Result<Answer, tonic::transport::Error>>) -> Answer {
    let ended = tokio::time::timeout(TIMEOUT, calls.join_next()).await.expect("no call is answered");
    ended.expect("some call is left").expect("no call panics").expect("the call is taken up")
}

/// Encodes a message with gRPC's framing, as it is sent on the wire.
fn framed(message: &impl Message) -> Bytes {
    let length = u32::try_from(message.encoded_len()).expect("a short message");
    let mut bytes = [&[0][..], &length.to_be_bytes()].concat();
    message.encode(&mut bytes).expect("a vector has room");
    bytes.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_never_end_hold_a_bounded_memory_for_a_bounded_time() {
    const MOST_MIB: u64 = 320;
    let network = single().await;
    let node = &network.nodes[0];
    let to = key("receiver", 1).public();
    let transactions: Vec<Bytes> =
        (0..1000).map(|nonce| network.transfer(0, &to, nonce, 1).to_bytes()).collect();
    let batch = wire::SubmitTransactionsRequest { transactions };
    let whole = framed(&batch);
    let idle = node.memory_mib();

    // Each call sends all but the last byte of its request, and never finishes it.
    let sent = Arc::new(AtomicUsize::new(0));
    let mut calls = JoinSet::new();
    for _ in 0..CLIENTS {
        let channel = node.endpoint().connect().await.unwrap();
        for _ in 0..CALLS {
            let (half, sent) = (whole.slice(..whole.len() - 1), sent.clone());
            let pieces = (0..half.len()).step_by(16 << 10).map(move |start| {
                let piece = half.slice(start..half.len().min(start + (16 << 10)));
                sent.fetch_add(piece.len(), Ordering::Relaxed);
                Ok::<_, std::io::Error>(piece)
            });
            let body = Body::from_stream(stream::iter(pieces).chain(stream::pending()));
            calls.spawn(call(channel.clone(), "SubmitTransactions", body));
        }
    }
    let (mut before, deadline) = (0, Instant::now() + TIMEOUT);
    loop {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let held = node.memory_mib().saturating_sub(idle);
        assert!(held < MOST_MIB, "{held} MiB are held");
        let now = sent.load(Ordering::Relaxed);
        // The node has stopped reading.
        if now == before && now > CLIENTS * whole.len() {
            break;
        }
        assert!(Instant::now() < deadline, "the node never stops reading");
        before = now;
    }

    let answer = node.client().await.submit_transactions(batch).await.unwrap().into_inner();
    let accepted = |result: &wire::SubmitResult| matches!(result.outcome, Some(Outcome::Accepted(_)));
    assert!(answer.results.iter().all(accepted), "a batch of 1,000 transfers is what the API is for");
    node.reach(node.status().await.final_height + 2).await;
    let answer = next_answer(&mut calls).await;
    assert_eq!(answer.headers()["grpc-status"], "1", "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_blocks_are_held_once_for_each_client() {
    const MOST_MIB: u64 = 128;
    let mut network = Network::new(2, 0, 4, 1000);
    // One of two validators cannot make a block alone, so all transfers are in its pool when the other one
    // starts.
    network.nodes[0].start();
    network.nodes[0].status().await;
    let to = key("receiver", 1).public();
    for from in 0..4 {
        let batch: Vec<SignedTransaction> =
            (0..1000).map(|nonce| network.transfer(from, &to, nonce, 1)).collect();
        network.nodes[0].submit(&batch).await;
    }
    network.nodes[1].start();
    let node = &network.nodes[0];
    let height = node.status().await.final_height;
    node.reach(height + 3).await;
    let mut largest = (0, 0);
    for height in 1..=height + 3 {
        let size = node.block(height).await.block.unwrap().size_bytes;
        largest = largest.max((size, height));
    }
    let (size, height) = largest;
    assert!(size > 250_000, "the largest block has {size} bytes");

    let idle = node.memory_mib();
    let question = framed(&wire::GetBlockRequest { height });
    let mut calls = JoinSet::new();
    for _ in 0..CLIENTS {
        let channel = node.endpoint().initial_stream_window_size(1000_u32).connect().await.unwrap();
        for _ in 0..CALLS {
            calls.spawn(call(channel.clone(), "GetBlock", Body::from(question.clone())));
        }
    }
    // Start to receive the responses, but read only their headers.
    let mut answers = Vec::new();
    while answers.len() < CLIENTS {
        answers.push(next_answer(&mut calls).await);
    }
    for _ in 0..3 {
        node.reach(node.status().await.final_height + 1).await;
        let held = node.memory_mib().saturating_sub(idle);
        assert!(held < MOST_MIB, "{held} MiB are held");
    }
    // A client that does read its responses gets them one after another.
    let mut client = node.client().await;
    for _ in 0..3 {
        let answer = client.get_block(wire::GetBlockRequest { height }).await.unwrap().into_inner();
        assert!(answer.bytes.len() > 250_000);
    }
}

//! Sessions between nodes that are not in each other's configuration.

use super::*;
use crate::Direction;

#[tokio::test]
async fn two_that_call_each_other_keep_one_session_and_forget_each_other_after_it() {
    let (small, large) = keys();
    let open = |name, key| Node::start(NetConfig { strangers: 4, ..config(name, key, &[]) });
    let (a, b) = (open("small", &small), open("large", &large));
    let call = |from: &Node, to: &Node, key: &SecretKey| {
        let peer = StaticPeer { name: "called".into(), key: key.public(), address: to.address() };
        tokio::spawn(from.net.caller().call(peer, Duration::ZERO))
    };
    let (kept, given_up) = (call(&a, &b, &large), call(&b, &a, &small));
    until("one call ends", || given_up.is_finished()).await;
    a.all_classes_up(large.public()).await;
    let late = call(&b, &a, &small);
    until("a later call is refused", || late.is_finished()).await;
    assert_eq!(a.handle().peers()[0].direction, Some(Direction::Outbound));

    b.handle().disconnect(&small.public());
    until("the other call ends", || kept.is_finished()).await;
    until("no peer is left", || a.handle().peers().is_empty() && b.handle().peers().is_empty()).await;
}

#[tokio::test]
async fn a_fifth_key_of_one_address_and_a_banned_key_are_refused() {
    let key = |number| SecretKey::from_seed([number; 32]);
    let nodes: Vec<_> = (0..6)
        .map(|number| Node::start(NetConfig { strangers: 8, ..config("n", &key(number), &[]) }))
        .collect();
    let called = nodes[0].handle();
    let call = |from: usize| {
        let peer = StaticPeer { name: "called".into(), key: key(0).public(), address: nodes[0].address() };
        tokio::spawn(nodes[from].net.caller().call(peer, Duration::ZERO))
    };
    let _kept = [1, 2, 3, 4].map(call);
    until("four sessions", || called.connected().len() == 4).await;
    let fifth = call(5);
    until("the fifth is refused", || fifth.is_finished()).await;

    called.ban(&key(1).public());
    until("the ban ends a session", || called.connected().len() == 3).await;
    let banned = call(1);
    until("the banned key is refused", || banned.is_finished()).await;
}

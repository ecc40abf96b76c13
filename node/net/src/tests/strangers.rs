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

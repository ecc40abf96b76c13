//! Tests the admin socket: its file mode, its clock offsets, and that no input harms the node.

use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::support::{self, Network, until};
use netsplit_proto::admin::{GetClockRequest, NodeFaults};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tonic::Code;

async fn pair() -> Network {
    let mut network = Network::new(2, 0, 1, 50);
    network.start_all();
    network.all_reach(1).await;
    network
}

/// Returns how far a time that a node has reported is ahead of the test's clock.
fn lead_ms(reported_ms: u64) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis();
    reported_ms as i64 - now as i64
}

fn is_near(lead_ms: i64, wanted_ms: i64) -> bool {
    // A reported time is slightly out of date when it arrives, and more so on a busy machine.
    (wanted_ms - 1_000..=wanted_ms + 50).contains(&lead_ms)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_is_off_until_its_lease_ends() {
    let network = pair().await;
    let node = &network.nodes[0];
    let mode = std::fs::metadata(node.admin_socket()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "{mode:o}");
    assert!(is_near(lead_ms(node.status().await.time_ms), 0));

    let mut admin = node.admin().await;
    let set = |offset_ms, lease_ms| NodeFaults { offset_ms, lease_ms, ..NodeFaults::default() };
    let clock = admin.set_clock(set(5_000, 60_000)).await.unwrap().into_inner();
    assert_eq!(clock.offset_ms, 5_000);
    assert!(
        is_near(lead_ms(clock.time_ms), 5_000) && (50_000..=60_000).contains(&clock.lease_left_ms),
        "{clock:?}"
    );
    // Every time that the node reports includes the offset, both in its status and in its blocks.
    assert!(is_near(lead_ms(node.status().await.time_ms), 5_000));
    let next = node.status().await.final_height + 2;
    node.reach(next).await;
    let block = node.block(next).await.block.unwrap();
    assert!(is_near(lead_ms(block.final_at_ms), 5_000), "{block:?}");

    // A new offset replaces the previous one, and ends when its lease expires.
    let clock = admin.set_clock(set(-5_000, 800)).await.unwrap().into_inner();
    assert_eq!(clock.offset_ms, -5_000);
    assert!(is_near(lead_ms(clock.time_ms), -5_000), "{clock:?}");
    tokio::time::sleep(Duration::from_millis(850)).await;
    let clock = admin.get_clock(GetClockRequest {}).await.unwrap().into_inner();
    assert_eq!((clock.offset_ms, clock.lease_left_ms), (0, 0));
    assert!(is_near(lead_ms(clock.time_ms), 0), "{clock:?}");

    admin.set_clock(set(5_000, 60_000)).await.unwrap();
    let clock = admin.set_clock(set(0, 0)).await.unwrap().into_inner();
    assert_eq!((clock.offset_ms, clock.lease_left_ms), (0, 0));
    network.agree_at(next).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_disk_holds_up_the_log_and_a_full_one_stops_the_node_until_it_is_started_again() {
    let mut network = pair().await;
    let mut admin = network.nodes[0].admin().await;
    let slow = NodeFaults { lease_ms: 60_000, write_delay_ms: 50, ..NodeFaults::default() };
    let set = admin.set_clock(slow).await.unwrap().into_inner().setting.unwrap();
    assert_eq!((set.write_delay_ms, set.lease_ms), (50, 0));
    let goal = network.nodes[0].status().await.final_height + 2;
    network.all_reach(goal).await;
    let clock = admin.get_clock(GetClockRequest {}).await.unwrap().into_inner();
    assert!(clock.delayed_writes >= 2, "{clock:?}");
    let too_slow = NodeFaults { lease_ms: 60_000, write_delay_ms: 60_001, ..NodeFaults::default() };
    assert_eq!(admin.set_clock(too_slow).await.unwrap_err().code(), Code::InvalidArgument);

    let full = NodeFaults { lease_ms: 60_000, disk_full: true, ..NodeFaults::default() };
    // The node may exit before it has responded.
    admin.set_clock(full).await.ok();
    assert_eq!(network.nodes[0].wait().code(), Some(1));
    assert!(network.nodes[0].log().contains("the disk is full"), "{}", network.nodes[0].log());
    network.nodes[0].start();
    network.all_reach(goal + 2).await;
    network.agree_at(goal + 2).await;
}

/// Shifts clocks by more than a proposal may be ahead. First one node is behind, then all the others are
/// ahead, and finally all clocks are correct again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_far_off_stops_no_node_and_no_chain() {
    let mut network = Network::new(4, 0, 1, 50);
    network.start_all();
    network.all_reach(1).await;
    for (off, offset_ms) in [(0..1, -30_000), (1..4, 30_000), (0..4, 0)] {
        for node in &network.nodes[off] {
            let lease_ms = if offset_ms == 0 { 0 } else { 60_000 };
            let request = NodeFaults { offset_ms, lease_ms, ..NodeFaults::default() };
            node.admin().await.set_clock(request).await.unwrap();
        }
        let goal = network.nodes[1].status().await.final_height + 10;
        network.all_reach(goal).await;
        network.agree_at(goal).await;
    }
    // The node also accepts blocks that are ahead of its clock if they come from its log or from peers.
    network.nodes[0].kill();
    let missed = network.nodes[1].status().await.final_height + 5;
    network.nodes[1].reach(missed).await;
    network.nodes[0].start();
    network.all_reach(missed + 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nonsense_over_the_socket_is_refused_and_the_node_goes_on() {
    let network = pair().await;
    let node = &network.nodes[0];
    let mut admin = node.admin().await;
    for (offset_ms, lease_ms) in [(i64::MAX, 1), (i64::MIN, 1), (86_400_001, 1), (500, 0), (500, u64::MAX)] {
        let request = NodeFaults { offset_ms, lease_ms, ..NodeFaults::default() };
        let refused = admin.set_clock(request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    for bytes in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &vec![0xff; 70_000][..],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff",
    ] {
        let mut stream = UnixStream::connect(node.admin_socket()).await.unwrap();
        // The node may close the connection before everything has been written.
        stream.write_all(bytes).await.ok();
        let mut answer = Vec::new();
        tokio::time::timeout(support::TIMEOUT, stream.read_to_end(&mut answer)).await.unwrap().ok();
    }
    let clock = admin.get_clock(GetClockRequest {}).await.unwrap().into_inner();
    assert_eq!(clock.offset_ms, 0);
    node.reach(node.status().await.final_height + 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_socket_that_a_kill_left_is_replaced_and_another_file_is_kept() {
    let mut network = pair().await;
    let socket = network.nodes[0].admin_socket();
    network.nodes[0].kill();
    assert!(std::fs::symlink_metadata(&socket).unwrap().file_type().is_socket(), "a kill leaves it");
    let config = network.nodes[0].folder.join("node.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text.replace("admin.sock\"", "admin.sock\"\ngroup = true")).unwrap();
    network.nodes[0].start();
    network.nodes[0].admin().await.get_clock(GetClockRequest {}).await.unwrap();
    let mode = std::fs::metadata(&socket).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o660, "its group, too, if configured: {mode:o}");
    assert!(network.nodes[0].terminate().success());
    assert!(!socket.exists(), "a clean stop does not");

    std::fs::write(&socket, "mine").unwrap();
    network.nodes[0].start();
    let status = network.nodes[0].wait();
    assert_eq!(status.code(), Some(1));
    until("the reason in the log", || {
        network.nodes[0].log().contains("admin.sock exists and is not a socket")
    })
    .await;
    assert_eq!(std::fs::read_to_string(&socket).unwrap(), "mine");
}
